import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listPortClaims } from '@incus/db/repositories/instances/port-claims.js';
import type { View } from '@incus/db/store/store.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { overlap, type PublishedPorts, publishedPorts } from '../devices/proxy/published-ports.js';
import { membersWithAddresses } from '../devices/nic/nic-conflicts.js';
import { isMeantToRun } from '../core/meant-to-run.js';

/** NAT binds no port, so it keeps no instance from starting. */
const boundPorts = (devices: DevicesMap): PublishedPorts[] => publishedPorts(devices).filter(({ options }) => !isTrue(options['nat']));

/** The members on which a different instance has a port of these devices. The reasons name no instance: it may be of another tenant. */
export function membersWithPorts(view: View, devices: DevicesMap, ownId?: number): Map<string, string> {
  const wanted = boundPorts(devices);
  const reasons = new Map<string, string>();
  if (wanted.length === 0) return reasons;
  for (const { instanceId, member, device } of listPortClaims(view)) {
    if (instanceId === ownId) continue;
    for (const claimed of boundPorts({ device })) {
      const own = wanted.find((one) => overlap(one, claimed));
      if (own !== undefined) reasons.set(member, `already publishes ${own.protocol} port ${Math.max(own.first, claimed.first)}`);
    }
  }
  return reasons;
}

/** The members on which a port or an address of it is claimed. None for an instance that is to stay stopped. */
export function portObstacles(view: View, instance: InstanceRecord): Map<string, string> {
  if (!isMeantToRun(instance)) return new Map();
  const reasons = membersWithPorts(view, instance.expandedDevices, instance.id);
  for (const [member, address] of membersWithAddresses(view, instance, isMeantToRun)) reasons.set(member, `already has ${address}`);
  return reasons;
}
