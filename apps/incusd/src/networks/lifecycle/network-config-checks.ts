import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { usesOpenVSwitch } from '@incus/api/networks/network-types.js';
import { quote } from '@incus/api/values/go-text.js';
import { checkNetworkHostAccess } from '@incus/api/projects/project-host-access.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks, type NetworkRecord, networkSubnets } from '@incus/db/repositories/networks/networks.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { parentInterface } from '@incus/drivers/network/parent/parent.driver.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import type { Caller } from '../../core/access/caller.js';
import { demandNetworkReferences } from '../../core/access/referenced-objects.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { withoutEmpty } from '../core/network-config.js';
import { nicsOn } from '../core/network-devices.js';
import { isNetworkUsed } from '../listing/network-users.js';
import { requireMemberKeys, withEncryption } from '../mesh/mesh-keys.js';
import { requireMeshSubnets, withGrantedSubnets } from '../mesh/mesh-subnets.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { OverlayNetworks } from '../ovn/overlay-networks.js';
import { namedAcls } from '../rules/named-acls.js';
import { requireZones } from '../zones/zones-of-network.js';
import { requireFreeParent } from './parent-use.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import { networkRules } from '@incus/drivers/network/registry.js';
import { findMesh } from '@incus/db/repositories/networks/mesh.repository.js';
import { requireTargets } from '../ovn/target-subnets.js';

/** Checks the new configuration of an existing network. */
@Injectable()
export class NetworkConfigChecks {
  constructor(
    @StoreOf private readonly store: Tables,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(OverlayNetworks) private readonly overlays: OverlayNetworks,
    @PeersOf private readonly peers: Peers,
  ) {}

  on(rehearsal: Tables): NetworkConfigChecks {
    return new NetworkConfigChecks(rehearsal, this.drivers, this.member, this.overlays, this.peers);
  }

  /** @returns The configuration to store, with `auto` resolved and the uplink chosen. @throws Fault */
  async resolve(caller: Caller, network: NetworkRecord, given: ConfigMap): Promise<ConfigMap> {
    const { name, project, config: former } = network;
    const asked = withEncryption(network.type, given, former);
    const driver = networkDriver(this.drivers, network.type);
    requireShortLists([asked], [former]);
    checkNetworkHostAccess(await this.store.read((view) => getProject(view, caller.project)), networkRules(network.type), asked, former);
    driver.validate(name, asked);
    this.peers.gate.requireSettings(former, asked);
    if (usesOpenVSwitch(asked) !== usesOpenVSwitch(former)) await this.store.read((view) => this.requireIdle(view, network));
    this.store.readNow((view) => requireMemberKeys(view, former, asked));
    this.store.readNow((view) => demandNetworkReferences(view, caller, project, asked, former));
    const taken = this.store.readNow(networkSubnets).filter((subnet) => !Object.values(former).includes(subnet));
    const granted = this.store.readNow((view) => withGrantedSubnets(view, { ...network, config: asked }, false));
    const resolved = withoutEmpty(await driver.resolveAuto(name, granted, taken));
    const config = await this.store.read((view) => this.overlays.allocated(view, { ...network, config: resolved }));
    if (capabilitiesOf(network).exclusiveParent && parentInterface(config) !== parentInterface(former))
      await this.store.read((view) => {
        if (isNetworkUsed(view, this.member(), network)) throw invalid('Cannot update network parent interface when in use');
        requireFreeParent(view, this.member(), { ...network, config });
      });
    driver.validateAddresses(name, config, former);
    await this.store.read((view) => requireReferences(view, { ...network, config }));
    return config;
  }

  /** A different driver means a new bridge, without the ports of the old one. @throws Fault `invalid` */
  private requireIdle(view: View, network: NetworkRecord): void {
    const running = nicsOn(view, network).find(
      ({ instanceId }) => findInstanceById(view, instanceId)?.config['volatile.last_state.power'] === 'RUNNING',
    );
    if (running !== undefined)
      throw invalid(`Cannot change "bridge.driver" while instance ${quote(running.name)} runs on the network. Stop it first`);
    const above = listNetworks(view, this.member(), undefined).find(({ config }) =>
      [config['network'], config['parent']].includes(network.name),
    );
    if (above !== undefined) throw invalid(`Cannot change "bridge.driver" while network ${quote(above.name)} uses this network`);
  }
}

/** Checks that the ACLs and zones that a configuration names exist and suit the network, and that it may have its subnets. @throws Fault */
export function requireReferences(view: View, network: Pick<NetworkRecord, 'project' | 'name' | 'type' | 'config'>): void {
  const { project, type, config } = network;
  requireMeshSubnets(view, network);
  const stored = capabilitiesOf(network).portsInDatabase ? findMesh(view, project, network.name) : undefined;
  if (stored !== undefined) requireTargets(view, { id: stored.id, config });
  namedAcls(view, project, config['security.acls'], type);
  requireZones(view, config);
}
