import { isRootDisk, isTmpfsDisk } from '@incus/api/devices/devices.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';

const OF_ROOT = ['readonly', 'raw.mount.options', 'propagation'];
const OF_TMPFS = ['size'];

/** One sentence for each changed restriction of a disk that a running container does not get. */
export function delayedDiskOptions(before: DevicesMap, after: DevicesMap): string[] {
  return Object.entries(after).flatMap(([name, disk]) => {
    const former = before[name];
    if (former === undefined || former['source'] !== disk['source']) return [];
    const delayed = isRootDisk(disk) ? OF_ROOT : isTmpfsDisk(disk) ? OF_TMPFS : [];
    const changed = delayed.filter((option) => (former[option] ?? '') !== (disk[option] ?? ''));
    return changed.map((option) => `The option ${quote(option)} of disk ${quote(name)} applies at the next start`);
  });
}
