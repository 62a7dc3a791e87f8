/** Which instances the gate of an update cannot close to their clients (decision 138). */
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import { devicesOfType } from '../core/device-selectors.js';

export type NetworkKind = { readonly type: string; readonly config: Readonly<ConfigMap> };

interface Reachable {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  /** Undefined for a NIC that is on no managed network. */
  readonly networkOf: (nic: ConfigMap) => NetworkKind | undefined;
  /** The instances that are closed with it. */
  readonly closed: readonly string[];
}

function isOnLinuxBridge(nic: ConfigMap, network: NetworkKind | undefined): boolean {
  if (nic['nictype'] && nic['nictype'] !== 'bridged') return false;
  if (network === undefined) return nic['nictype'] === 'bridged';
  return ['', 'bridge', 'mesh'].includes(network.type) && network.config['bridge.driver'] !== 'openvswitch';
}

/** @returns How clients get past the host's firewall, as the words after the name of the instance. Undefined if they do not. */
export function gateObstacle({ config, devices, networkOf, closed }: Reachable): string | undefined {
  if (config['oci.network'] === 'host') return 'uses the network of the host';
  const owner = networkOwnerOf(config);
  if (owner !== undefined && !closed.includes(owner)) return `shares the network of ${owner}`;
  const nic = devicesOfType(devices, 'nic').find(([, one]) => !isFalse(one['attached']) && !isOnLinuxBridge(one, networkOf(one)));
  if (nic !== undefined) return `has NIC ${quote(nic[0])}, which is on no Linux bridge`;
  const socket = devicesOfType(devices, 'proxy').find(([, { bind, listen }]) => (bind || 'host') === 'host' && listen?.startsWith('unix:'));
  return socket && `has the Unix socket of proxy ${quote(socket[0])}`;
}
