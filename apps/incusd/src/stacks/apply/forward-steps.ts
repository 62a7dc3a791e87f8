/** The requests that lead a forward or a load balancer to a service again. */
import { isDeepStrictEqual } from 'node:util';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import type { ApplyStep } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findMeshById, listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import type { WaitingForward } from '@incus/db/repositories/stacks/stack-forwards.repository.js';
import type { View } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { link } from '../../core/access/caller.js';
import { serviceNameOf } from '../../projects/stacks/stack-layout.js';

/** Where a forward has to lead now. */
interface Target {
  readonly address: string;
  readonly networkId: number;
  /** Its former network is gone with the forward, or the service has left it. */
  readonly isNewNetwork: boolean;
  /** Of the network's forwards or load balancers. */
  readonly url: (...listenAddress: string[]) => string;
}

type Listening = Pick<NetworkForwardPort, 'protocol' | 'listen_port'>;

const sameAs =
  (port: Listening) =>
  (other: Listening): boolean =>
    port.protocol === other.protocol && port.listen_port === other.listen_port;

function targetOf(view: View, forward: WaitingForward, { id, project }: InstanceRecord): Target | undefined {
  const nics = listPortsOfInstance(view, id).flatMap((port) => {
    const address = forward.target.includes(':') ? port.ipv6 : port.ipv4;
    const network = findMeshById(view, port.networkId);
    return address === null || network === undefined ? [] : [{ address, network }];
  });
  const nic = nics.find(({ network }) => network.name === forward.network.name) ?? nics[0];
  if (nic === undefined) return undefined;
  const { address, network } = nic;
  const url: Target['url'] = (...rest) =>
    link(project, 'networks', network.name, forward.balancer ? 'load-balancers' : 'forwards', ...rest);
  return { address, networkId: network.id, isNewNetwork: network.id !== forward.network.id, url };
}

/** @returns Undefined if it leads there already, or a user has changed or deleted it since. */
export function leadingStep(view: View, forward: WaitingForward, successor: InstanceRecord): ApplyStep | undefined {
  const target = targetOf(view, forward, successor);
  if (target === undefined) throw new Error('It has no address on a mesh network');
  if (!target.isNewNetwork && target.address === forward.target) return undefined;
  return forward.balancer === undefined ? forwardStep(view, forward, target) : balancerStep(view, forward, forward.balancer, target);
}

function creation({ listenAddress, description }: WaitingForward, target: Target, fields: object): ApplyStep | undefined {
  const body = { listen_address: listenAddress, description, ...fields };
  return target.isNewNetwork ? { type: 'send', method: 'POST', url: target.url(), body } : undefined;
}

function forwardStep(view: View, forward: WaitingForward, target: Target): ApplyStep | undefined {
  const moved = (port: NetworkForwardPort): NetworkForwardPort => ({ ...port, target_address: target.address });
  const usual: ConfigMap = 'target_address' in forward.config ? { target_address: target.address } : {};
  const stored = listNetworkForwards(view, target.networkId).find((one) => one.listenAddress === forward.listenAddress);
  if (stored === undefined) return creation(forward, target, { config: { ...forward.config, ...usual }, ports: forward.ports.map(moved) });
  const isFormer = (address = ''): boolean => canonicalValue(address) === forward.target;
  const lacking = target.isNewNetwork ? forward.ports.filter((port) => !stored.ports.some(sameAs(port))) : [];
  const ports = [
    ...stored.ports.map((port) => (isFormer(port.target_address) && forward.ports.some(sameAs(port)) ? moved(port) : port)),
    ...lacking.map(moved),
  ];
  const present = stored.config['target_address'];
  const config = isFormer(present) || (target.isNewNetwork && !present) ? usual : {};
  if (isDeepStrictEqual(ports, stored.ports) && !('target_address' in config)) return undefined;
  return { type: 'edit', url: target.url(forward.listenAddress), config, fields: { ports } };
}

function balancerStep(
  view: View,
  forward: WaitingForward,
  own: NonNullable<WaitingForward['balancer']>,
  target: Target,
): ApplyStep | undefined {
  const moved = own.backends.map((backend) => ({ ...backend, target_address: target.address }));
  const stored = listLoadBalancers(view, target.networkId).find((one) => one.listenAddress === forward.listenAddress);
  if (stored === undefined) return creation(forward, target, { config: forward.config, backends: moved, ports: own.ports });
  const lacking = target.isNewNetwork ? moved.filter(({ name }) => !stored.backends.some((one) => one.name === name)) : [];
  const backends = [
    ...stored.backends.map((one) =>
      canonicalValue(one.target_address) === forward.target && moved.some(({ name }) => name === one.name)
        ? { ...one, target_address: target.address }
        : one,
    ),
    ...lacking,
  ];
  if (isDeepStrictEqual(backends, stored.backends)) return undefined;
  const added = lacking.length === 0 ? [] : own.ports;
  const ports = [
    ...stored.ports.map((port) => {
      const names = [...port.target_backend, ...(added.find(sameAs(port))?.target_backend ?? [])];
      return { ...port, target_backend: [...new Set(names)] };
    }),
    ...added.filter((port) => !stored.ports.some(sameAs(port))),
  ];
  return { type: 'edit', url: target.url(forward.listenAddress), config: {}, fields: { backends, ports } };
}

/** @returns Undefined if its ports lead where they did, or to no service of the stack. */
export function rewindingStep(view: View, forward: WaitingForward, services: readonly InstanceRecord[]): ApplyStep | undefined {
  const service = services.find((one) => serviceNameOf(one) === forward.service);
  const target = service && targetOf(view, forward, service);
  const stored = target && listNetworkForwards(view, target.networkId).find((one) => one.listenAddress === forward.listenAddress);
  if (target === undefined || stored === undefined) return undefined;
  const addresses = services.flatMap(({ id }) => listPortsOfInstance(view, id)).flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
  const ports = stored.ports.map((port) => {
    const former = addresses.includes(canonicalValue(port.target_address)) ? forward.ports.find(sameAs(port)) : undefined;
    return former === undefined ? port : { ...port, target_address: target.address, target_port: former.target_port };
  });
  return isDeepStrictEqual(ports, stored.ports)
    ? undefined
    : { type: 'edit', url: target.url(forward.listenAddress), config: {}, fields: { ports } };
}
