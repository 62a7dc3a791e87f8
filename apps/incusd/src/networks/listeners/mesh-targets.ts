/** Where the targets of a mesh network's forwards and load balancers are, and whether they can serve. */
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import { expandPorts } from '@incus/api/values/port-range.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findBackend } from '@incus/db/repositories/networks/mesh-backends.repository.js';
import { findPortWith, hasMeshes, type MeshPortRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers, type LoadBalancerRecord } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { parsePorts } from '@incus/drivers/network/addresses/port-ranges.js';
import type { BackendStatus, MeshBalancer, MeshListeners } from '@incus/drivers/network/config/mesh-spec.js';
import { targetsOf } from '@incus/drivers/network/firewall/forward-rules.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { keepsMemory } from '../../core/keeps-memory.js';
import type { Peers } from '../../core/member/peers.js';
import { targetsByListener } from '../mesh/listener-targets.js';

/** Their changes can change the listeners of mesh networks. */
export const LISTENER_TABLES: readonly string[] = ['networks', 'networks_forwards', 'networks_forwards_config', 'networks_load_balancers'];

type Members = Pick<Peers, 'find' | 'isHostUp'>;

/** The mesh networks that have forwards or load balancers, each with their addresses. */
export function listeningMeshes(view: View): (NetworkRecord & { readonly listenAddresses: readonly string[] })[] {
  if (!hasMeshes(view)) return [];
  return listNetworks(view, '', undefined)
    .filter((network) => capabilitiesOf(network).portsInDatabase)
    .map((network) => {
      const listeners = [...listNetworkForwards(view, network.id), ...listLoadBalancers(view, network.id)];
      return { ...network, listenAddresses: listeners.map(({ listenAddress }) => listenAddress) };
    })
    .filter(({ listenAddresses }) => listenAddresses.length > 0);
}

/** Undefined if the address is not allocated to a NIC, even if a guest has configured it. */
export const portAt = (view: View, network: number, address: string): MeshPortRecord | undefined =>
  findPortWith(view, network, address.includes(':') ? 'ipv6' : 'ipv4', canonicalValue(address));

/** Changes whenever a member needs new rules or entries to serve a listen address. */
export function routingOf(view: View, address: string): string {
  const isIt = ({ listenAddress }: { readonly listenAddress: string }): boolean => listenAddress === address;
  const forward = listNetworkForwards(view).find(isIt);
  const balancer = listLoadBalancers(view).find(isIt);
  const listener = forward ?? balancer;
  if (listener === undefined) return '';
  const places = (targetsByListener(view, listener.networkId).get(address) ?? []).map((target) => {
    const port = portAt(view, listener.networkId, target);
    const isOffline = balancer !== undefined && findBackend(view, port?.instanceId ?? 0)?.status === 'offline';
    return [target, port?.nodeId, port?.hwaddr, isOffline];
  });
  return JSON.stringify([listener.ports, balancer?.backends, places]);
}

/**
 * The forwards whose targets are containers on one member that keep their memory. Such an address is held where they run, so that they
 * see the same client after a move (decision 151). @returns The ID of that member, by listen address.
 */
export function homesOfForwards(view: View, network: number): Map<string, number> {
  const homeOf = (target: string): number | undefined => {
    const instance = findInstanceById(view, portAt(view, network, target)?.instanceId ?? 0);
    return instance !== undefined && keepsMemory(instance) ? instance.nodeId : undefined;
  };
  return new Map(
    listNetworkForwards(view, network).flatMap((forward) => {
      const [home, ...others] = new Set([...new Set(targetsOf(forward).filter(Boolean))].map(homeOf));
      return home === undefined || others.length > 0 ? [] : [[forward.listenAddress, home] as const];
    }),
  );
}

export function meshListeners(view: View, network: number, self: number, members: Members): MeshListeners {
  const targets = new Set([...targetsByListener(view, network).values()].flat().map(canonicalValue));
  return {
    balancers: listLoadBalancers(view, network).map((balancer) => withStatus(view, balancer, members)),
    localTargets: [...targets].filter((address) => portAt(view, network, address)?.nodeId === self),
    following: [...homesOfForwards(view, network).keys()],
  };
}

function withStatus(view: View, { networkId, listenAddress, backends, ports }: LoadBalancerRecord, members: Members): MeshBalancer {
  const statusOf = (address: string): BackendStatus => {
    const port = portAt(view, networkId, address);
    if (!port?.instanceId) return 'vacant';
    const [status = 'unknown', node] = [findBackend(view, port.instanceId)?.status, members.find(port.nodeId)];
    return status === 'offline' || node === undefined || members.isHostUp(node) ? status : 'silent';
  };
  return { listenAddress, ports, backends: backends.map((backend) => ({ ...backend, status: statusOf(backend.target_address) })) };
}

const SHOWN = { online: 'online', offline: 'offline', unknown: 'unknown', silent: 'offline', vacant: 'unknown' } as const;

/** Each backend has one status for all its ports. */
export function backendHealth(view: View, balancer: LoadBalancerRecord, members: Members): NetworkLoadBalancerState['backend_health'] {
  const entries = withStatus(view, balancer, members).backends.map(({ name, target_address: address, status }) => {
    const ports = balancer.ports.flatMap(({ protocol, listen_port: list, target_backend: names }) => {
      const ranges = names.includes(name) ? parsePorts(list) : [];
      return expandPorts(typeof ranges === 'string' ? [] : ranges).map((port) => ({
        ...{ protocol, port },
        status: SHOWN[status],
      }));
    });
    return [name, { address, ports }] as const;
  });
  return Object.fromEntries(entries);
}
