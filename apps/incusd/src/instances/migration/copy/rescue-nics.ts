import { isDeepStrictEqual } from 'node:util';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { CopySource } from './copy-source.js';

/** As `failoverName` makes it. */
const FAILOVER_SNAPSHOT = /(^|\/)failover-\d{8}-\d{6}(-\d+)?$/;
const ADDRESSES: readonly string[] = ['hwaddr', 'ipv4.address', 'ipv6.address'];

/**
 * The copy of a failover snapshot is made to run beside its instance, so it gets dynamic addresses in place of the static ones that
 * the instance still has. NICs that the request changes stay as requested.
 * @returns The NICs that differ from those of the snapshot.
 */
export function rescueNics({ instance, snapshot }: CopySource, post: InstancesPost): DevicesMap {
  if (snapshot === undefined || !FAILOVER_SNAPSHOT.test(snapshot.name)) return {};
  return Object.fromEntries(
    Object.entries(snapshot.devices).flatMap(([name, nic]) => {
      if (nic['type'] !== 'nic' || !isDeepStrictEqual(post.devices[name] ?? nic, nic)) return [];
      const taken = ADDRESSES.filter(
        (option) => nic[option] && nic[option] !== 'none' && nic[option] === instance.expandedDevices[name]?.[option],
      );
      // Only a managed network is sure to hand out addresses.
      if (taken.length === 0 || !nic['network']) return [];
      return [[name, Object.fromEntries(Object.entries(nic).filter(([option]) => !taken.includes(option)))]];
    }),
  );
}
