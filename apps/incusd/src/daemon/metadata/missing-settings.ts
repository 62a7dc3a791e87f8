import { DEVICE_KINDS, type DeviceKind } from '@incus/api/devices/device-kinds.js';
import { INSTANCE_CONFIG_KEYS } from '@incus/api/instances/instance-config-keys.js';
import { isSupportedKey } from '../../instances/admission/config-checks.js';
import { supportedKinds, unsupportedOptions } from '../../instances/devices/device-rules.js';
import { ABSENT } from '../../server/server-config-update.service.js';

const INSTANCE_TYPES = [
  ['container', 'Container'],
  ['virtual-machine', 'VM'],
] as const;

/** The keys, values and devices of Incus that answer 501, read from the tables that refuse them. For `docs/reference/compatibility.md`. */
export function missingSettings(): Readonly<Record<string, readonly string[]>> {
  const instanceKeys = Object.keys(INSTANCE_CONFIG_KEYS);
  return {
    'Server keys': Object.keys(ABSENT),
    'Instance keys': instanceKeys.filter((key) => !isSupportedKey(key)),
    ...Object.fromEntries(INSTANCE_TYPES.map(([type, label]) => [`${label} devices and their options`, missingDevices(type)])),
  };
}

function missingDevices(type: (typeof INSTANCE_TYPES)[number][0]): string[] {
  const kinds = (Object.keys(DEVICE_KINDS) as DeviceKind[]).filter((kind) => DEVICE_KINDS[kind].instanceTypes.includes(type));
  return kinds.flatMap((kind) =>
    supportedKinds(type).has(kind) ? (unsupportedOptions(type)[kind] ?? []).map((option) => `${kind}: ${option}`) : [kind],
  );
}
