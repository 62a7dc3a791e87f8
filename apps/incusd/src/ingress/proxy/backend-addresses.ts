import { connect } from 'node:net';
import { Inject, Injectable } from '@nestjs/common';
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import { findInstance, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { findNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import { isListenedOn, listenersOf } from '@incus/drivers/haproxy/ingress/listeners.js';
import type { GuardedBackend } from '@incus/drivers/network/firewall/backend-guard.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { hostNameOf } from '../../instances/devices/nic/nic-specs.js';
import { type NetworkOf, nicsOf } from '../../instances/ports/instance-flows.js';
import { reservationOf } from '../../networks/core/network-nics.js';
import { networkDriver, type NetworkDrivers, NetworkDriversOf } from '../../networks/network-drivers.port.js';

const CONNECT_MS = 1_000;
/** From the range for documentation. */
const FAKE_ADDRESS = '192.0.2.1';
/** Where a container with `oci.network=host` is reached. */
const HOST_NETWORK = { address: '127.0.0.1', link: 'lo' };

export const isOnHostNetwork = ({ address, link, isFormer }: GuardedBackend): boolean =>
  address === HOST_NETWORK.address && link === HOST_NETWORK.link && !isFormer;

export interface Reach {
  /** The instance that has the NICs: a different one with `oci.network`. */
  readonly ownerId: number;
  /** Each with the host's side of its NIC. Undefined if no NIC is on a managed bridge or a mesh network. */
  readonly addresses: ReadonlyMap<string, string> | undefined;
}

export type PortAnswer = 'open' | 'refused' | 'silent';

/** Where the host reaches its instances. Only the database and the networks are asked, never the guest. */
@Injectable()
export class BackendAddresses {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Settings private readonly settings: Settings,
  ) {}

  of(id: number): Reach {
    if (this.settings.fake) return { ownerId: id, addresses: new Map([[FAKE_ADDRESS, '']]) };
    return this.store.readNow((view) => {
      const stored = findInstanceById(view, id);
      const name = stored && networkOwnerOf(this.runtime.asRun(stored).expandedConfig);
      const owner = stored === undefined || name === undefined ? stored : findInstance(view, stored.project, name);
      const isRunning = owner !== undefined && this.runtime.isRunning(owner.id);
      return { ownerId: owner?.id ?? id, addresses: isRunning ? this.ofNics(view, this.runtime.asRun(owner)) : new Map() };
    });
  }

  /** Connects as the proxy would, so ACLs and the guest's firewall count. */
  async probe(host: string, port: number): Promise<PortAnswer> {
    if (this.settings.fake) return 'open';
    const settings = ingressSettings(serverConfigNow(this.store));
    // On the host's network, the proxy itself would answer.
    if (settings !== undefined && isListenedOn(listenersOf(settings, ''), { address: host, port }, [])) return 'refused';
    const socket = connect({ host, port, timeout: CONNECT_MS }).unref();
    return new Promise<PortAnswer>((resolve) => {
      socket.once('connect', () => resolve('open'));
      socket.once('timeout', () => resolve('silent'));
      socket.on('error', ({ code }: NodeJS.ErrnoException) => resolve(code === 'ECONNREFUSED' ? 'refused' : 'silent'));
    }).finally(() => socket.destroy());
  }

  private ofNics(view: View, instance: InstanceRecord): Reach['addresses'] {
    if (instance.type === 'container' && instance.expandedConfig['oci.network'] === 'host')
      return new Map([[HOST_NETWORK.address, HOST_NETWORK.link]]);
    const networkOf: NetworkOf = (project, { network, nictype, parent = '' }) => {
      if (network) return findNetwork(view, instance.location, effectiveProject(view, project, 'networks'), network);
      return nictype === 'bridged' ? findNetwork(view, instance.location, DEFAULT_PROJECT, parent) : undefined;
    };
    const nics = nicsOf(instance, networkOf);
    const lists = nics.map(({ device, options, network }) => {
      if (network === undefined) return undefined;
      if (!capabilitiesOf(network).portsInDatabase)
        return networkDriver(this.drivers, network.type).givenAddresses?.(network, reservationOf(instance, device, options));
      return listPortsOfInstance(view, instance.id).flatMap((port) =>
        port.networkId === network.id && port.device === device ? (port.ipv4 ?? port.ipv6 ?? []) : [],
      );
    });
    if (lists.every((list) => list === undefined)) return undefined;
    // The row gets the names only after the start.
    const running = this.runtime.applied(instance.id)?.nics;
    const entries = nics.flatMap(({ device, options }, at) => {
      const link = running?.find((nic) => nic.device === device)?.hostName ?? hostNameOf(instance, device, options);
      return (lists[at] ?? []).map((address) => [address, link] as const);
    });
    return new Map(entries);
  }
}
