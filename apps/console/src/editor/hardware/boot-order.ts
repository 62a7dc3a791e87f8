import { inStartOrder, isRootDisk } from '@incus/api/devices/devices.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse } from '@incus/api/values/go-text.js';

const priorityOf = (device: ConfigMap = {}): number => Number(device['boot.priority'] || Number(isRootDisk(device)));
const rankOf = (device: ConfigMap): number => (isRootDisk(device) ? 0 : device['type'] === 'disk' ? 1 : 2);
const canBoot = (device: ConfigMap): boolean =>
  !isFalse(device['attached']) && (device['type'] === 'nic' || isRootDisk(device) || (device['type'] === 'disk' && !device['path']));

/** The names of the devices, as the firmware tries them. */
export const bootOrderOf = (devices: DevicesMap): string[] =>
  inStartOrder(devices)
    .filter(({ config }) => canBoot(config))
    .toSorted((a, b) => priorityOf(b.config) - priorityOf(a.config) || rankOf(a.config) - rankOf(b.config))
    .map(({ name }) => name);

/** The devices that need a new priority for this order. The last ones keep theirs, so that those of profiles need no copy. */
export function withBootOrder(devices: DevicesMap, order: readonly string[]): DevicesMap {
  const places = order.map((name) => bootOrderOf(devices).indexOf(name));
  const kept = places.findLastIndex((place, at) => place > (places[at + 1] ?? Infinity)) + 1;
  const highest = priorityOf(devices[order[kept] ?? '']);
  return Object.fromEntries(
    order.slice(0, kept).map((name, at) => [name, { ...devices[name], 'boot.priority': String(highest + kept - at) }]),
  );
}
