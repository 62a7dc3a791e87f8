import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { attachedDisks } from '../../instances/devices/disk/disk-selectors.js';
import { WITHOUT_DATA } from '../../projects/stacks/data-places.js';
import { sourceOf } from '../../projects/stacks/host-mounts.js';

/** Why healing must not start the instance elsewhere: the same path of a different member may hold any data. */
export function unsharedPathOf({ expandedDevices }: InstanceRecord): string | undefined {
  const holdsData = (disk: ConfigMap): boolean => isHostDataDisk(disk) && !WITHOUT_DATA.test(sourceOf(disk));
  const [name, disk] = attachedDisks(expandedDevices).find(([, one]) => holdsData(one) && !isTrue(one['source.shared'])) ?? [];
  if (name === undefined) return undefined;
  return `The host path ${quote(disk?.['source'] ?? '')} does not come along. Use a volume, or set source.shared=true on disk ${quote(name)} if all members have the same data there`;
}
