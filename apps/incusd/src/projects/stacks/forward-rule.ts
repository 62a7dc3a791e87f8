/** A forward or a load balancer names an address, but means a service. When the service loses its NIC, the stack keeps it for the successor. */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findMeshById, hasMeshes, listPortsOfInstance } from '@incus/db/repositories/networks/mesh.repository.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { setWaitingForwards, type WaitingForward, waitingForwardsOf } from '@incus/db/repositories/stacks/stack-forwards.repository.js';
import { stackIdOfService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStackById } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { CommitCheck, View } from '@incus/db/store/store.types.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { serviceNameOf } from './stack-layout.js';

export const STACKS_KEEP_FORWARDS: CommitCheck = {
  // The port of a changed NIC is deleted by an earlier rule, and what rules write starts no other rule.
  tables: ['mesh_ports', 'instances_devices', 'instances_devices_config'],
  isNeeded: hasMeshes,
  run(before, tx, changes) {
    for (const { before: port, after } of changes.filter(({ table }) => table === 'mesh_ports')) {
      const instanceId = port?.['instance_id'];
      if (port === undefined || after !== undefined || typeof instanceId !== 'number') continue;
      const stackId = stackIdOfService(before, instanceId);
      const instance = stackId === undefined ? undefined : findInstanceById(before, instanceId);
      if (stackId === undefined || instance === undefined || findStackById(tx, stackId) === undefined) continue;
      const addresses = [port['ipv4'], port['ipv6']].filter((one) => typeof one === 'string');
      const lost = addresses.flatMap((target) => forwardsTo(tx, Number(port['network_id']), target, instance));
      const others = waitingForwardsOf(tx, stackId).filter((one) => !lost.some((other) => isSamePart(one, other)));
      if (lost.length > 0) setWaitingForwards(tx, stackId, [...others, ...lost]);
    }
  },
};

export const isSamePart = (a: WaitingForward, b: WaitingForward): boolean => a.service === b.service && a.listenAddress === b.listenAddress;

/** All that leads to a service now. */
export const forwardsOf = (view: View, instance: InstanceRecord): WaitingForward[] =>
  listPortsOfInstance(view, instance.id).flatMap(({ networkId, ipv4, ipv6 }) =>
    [ipv4, ipv6].flatMap((target) => (target === null ? [] : forwardsTo(view, networkId, target, instance))),
  );

function forwardsTo(view: View, networkId: number, target: string, instance: InstanceRecord): WaitingForward[] {
  const service = serviceNameOf(instance);
  const image = instance.config[APPLY_KEYS.image] ?? '';
  const network = { id: networkId, name: findMeshById(view, networkId)?.name ?? '' };
  const balancers = listLoadBalancers(view, networkId).flatMap(({ listenAddress, description, config, ...stored }) => {
    const backends = stored.backends.filter((backend) => canonicalValue(backend.target_address) === target);
    const ports = stored.ports
      .map((port) => ({ ...port, target_backend: port.target_backend.filter((name) => backends.some((one) => one.name === name)) }))
      .filter((port) => port.target_backend.length > 0);
    const balancer = { backends, ports };
    return backends.length === 0 ? [] : [{ service, image, network, listenAddress, description, config, ports: [], balancer, target }];
  });
  const forwards = listNetworkForwards(view, networkId).flatMap(({ listenAddress, description, config: stored, ports: all }) => {
    const { target_address: usual = '', ...rest } = stored;
    const isUsual = canonicalValue(usual) === target;
    const ports = all.filter((port) => canonicalValue(port.target_address) === target);
    return isUsual || ports.length > 0
      ? [{ service, image, network, listenAddress, description, config: isUsual ? stored : rest, ports, target }]
      : [];
  });
  return [...forwards, ...balancers];
}
