import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import type { MeshAccess } from '../config/mesh-spec.js';
import type { KnownNic, NetworkName, NetworkSpec, NicReservation, ReservedAddresses } from '../driver.js';
import { hostNameOf } from '../links/host-names.js';
import { meshRuleset } from '../mesh/mesh-firewall.js';
import { meshLeases, reservedAddresses } from '../mesh/mesh-leases.js';
import { meshPlan } from '../mesh/mesh-plan.js';
import { checkMeshConfig } from '../mesh/mesh-rules.js';
import { FakeNetworkDriver } from './fake.driver.js';
import { listenAddressesOf } from '../mesh/mesh-listeners.js';

const onHost = <Network extends NetworkName>(network: Network): Network => ({ ...network, name: hostNameOf(network) });

/** A mesh driver that leaves the host alone. Addresses come from the database, as with the real one. */
export class FakeMeshDriver extends FakeNetworkDriver {
  constructor(private readonly access: MeshAccess) {
    super('mesh');
  }

  override validate(name: string, config: NetworkSpec['config']): void {
    checkMeshConfig(name, config);
  }

  override async converge(network: NetworkSpec): Promise<void> {
    await super.converge(onHost(network), []);
    meshRuleset(meshPlan(network));
  }

  override async applyRules(network: NetworkSpec): Promise<void> {
    await super.applyRules(onHost(network));
    meshRuleset(meshPlan(network));
  }

  listenAddresses(): string[] {
    return this.running().flatMap(({ spec }) => listenAddressesOf(spec));
  }

  override remove(network: NetworkName): Promise<void> {
    return super.remove(onHost(network));
  }

  override stop(network: NetworkName): Promise<void> {
    return super.stop(onHost(network));
  }

  override rename(network: NetworkName, newName: string): Promise<void> {
    return super.rename(onHost(network), hostNameOf({ ...network, name: newName }));
  }

  override state(network: NetworkName): Promise<NetworkState> {
    return super.state(onHost(network));
  }

  override async reserve({ id }: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    return reservedAddresses(this.access, id, nic);
  }

  override async leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]> {
    return meshLeases(this.access, network, known, location);
  }

  claimPort(network: number, instance: number, { device }: NicReservation): Promise<void> {
    return this.access.claim(network, instance, device);
  }
}
