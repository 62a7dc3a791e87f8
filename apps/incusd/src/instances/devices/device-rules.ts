import type { DeviceKind } from '@incus/api/devices/device-kinds.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import type { AdmissionRequest, InstanceActivity, OptionsByKind, OutdatedDevice, ValidationRequest } from './device-type.js';
import { DEVICE_TYPES, typesFor } from './registry.js';
import { faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import type { Caller } from '../../core/access/caller.js';
import type { HostPaths } from './host-paths.js';

/** The kinds that this daemon can attach. `none` only hides a device of a profile, so it needs no type. */
export const supportedKinds = (instanceType: InstanceType): ReadonlySet<DeviceKind> =>
  new Set(['none', ...DEVICE_TYPES.flatMap(({ kinds }) => kinds[instanceType])]);

export const unsupportedOptions = (instanceType: InstanceType): OptionsByKind =>
  Object.fromEntries(DEVICE_TYPES.flatMap((type) => Object.entries(type.unsupportedOptions?.[instanceType] ?? {})));

/** @throws Fault */
export function validateByType(view: View, request: ValidationRequest): void {
  for (const type of typesFor('validate')) type.validate?.(view, request);
}

/** @throws Fault */
export function admitDevices(view: View, request: AdmissionRequest): void {
  for (const type of typesFor('admit')) type.admit?.(view, request);
}

export const outdatedDevices = (view: View, instance: JudgedInstance, paths?: HostPaths): OutdatedDevice[] =>
  typesFor('outdated').flatMap((type) => type.outdated?.(view, instance, paths) ?? []);

/** Tells the client of a restore which devices it has to correct. */
export function reportOutdated({ warn }: Pick<Caller, 'warn'>, instance: string, devices: readonly OutdatedDevice[]): void {
  const lines = devices.map(({ name, reason }) => `Check device ${quote(name)} of instance ${quote(instance)}: ${reason.message}`);
  if (lines.length > 0) warn?.(lines.join('. '));
}

/** @throws Fault if a device is outdated, or a different instance uses something that it needs exclusively */
export function checkDevicesAtStart(view: View, instance: InstanceRecord, activity: InstanceActivity): void {
  const outdated = outdatedDevices(view, instance).find(({ blocksStart }) => blocksStart);
  if (outdated !== undefined) throw faultFrom(`Failed start validation for device ${quote(outdated.name)}`, outdated.reason);
  for (const type of typesFor('checkStart')) type.checkStart?.(view, instance, activity);
}

/** The volatile keys that a new instance, or one with changed devices, still needs. */
export const missingVolatile = (devices: DevicesMap, config: ConfigMap, randomMac: () => string): ConfigMap =>
  Object.fromEntries(
    typesFor('missingVolatile').flatMap((type) => Object.entries(type.missingVolatile?.(devices, config, randomMac) ?? {})),
  );

export const deviceKeysAfterStop = (devices: DevicesMap): ConfigMap =>
  Object.fromEntries(typesFor('keysAfterStop').flatMap((type) => Object.entries(type.keysAfterStop?.(devices) ?? {})));

/** `volatile.NAME.*` keys that belong to the instance, not to a device with that name. */
const INSTANCE_PREFIXES = ['last_state', 'idmap', 'uuid', 'cloud-init'];

/** Whether a key is a `volatile.DEVICE.*` key that its device no longer needs. */
export function isStaleVolatile(key: string, devices: DevicesMap): boolean {
  const [, name, field] = /^volatile\.([^.]+)\.(.+)$/.exec(key) ?? [];
  if (name === undefined || field === undefined || INSTANCE_PREFIXES.includes(name)) return false;
  const device = Object.hasOwn(devices, name) ? devices[name] : undefined;
  if (field === 'bus' || field.startsWith('last_state.')) return device === undefined;
  return DEVICE_TYPES.some((type) => type.isStaleVolatile?.(field, device) === true);
}
