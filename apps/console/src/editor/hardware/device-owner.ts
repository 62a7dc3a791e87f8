import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { update } from '../../api/requests.js';
import { assignments, incus, type Word } from '../../text/commands.js';
import { isSame } from '../merge.js';

/** An instance or a profile. */
export interface DeviceOwner {
  readonly url: string;
  readonly devices: DevicesMap;
  /** Undefined for a profile. */
  readonly instance?: {
    readonly name: string;
    readonly project: string;
    readonly type: string;
    /** Undefined outside a cluster. */
    readonly member: string | undefined;
    readonly expandedDevices: DevicesMap;
    readonly migratesLive: boolean;
  };
  /** The arguments of `incus` before the device's name: `(verb) => ['profile', 'device', verb, name, projectFlag(project)]`. */
  readonly command: (verb: 'add' | 'set' | 'remove') => readonly Word[];
}

/** By the names of the devices. Undefined removes one. */
export type DeviceChanges = Readonly<Record<string, ConfigMap | undefined>>;

export const own = (devices: DevicesMap, name: string): ConfigMap | undefined => (Object.hasOwn(devices, name) ? devices[name] : undefined);

/** With those of its profiles. */
export const devicesOf = ({ devices, instance }: DeviceOwner): DevicesMap => instance?.expandedDevices ?? devices;

export const isVm = ({ instance }: DeviceOwner): boolean => instance?.type === 'virtual-machine';

/** Refuses if one of the devices is no longer as the user saw it. */
export function saveDevices(owner: DeviceOwner, changes: DeviceChanges): Promise<void> {
  return update<{ devices: DevicesMap }>(owner.url, (current) => {
    const stale = Object.keys(changes).find((name) => !isSame(own(current.devices, name), own(owner.devices, name)));
    if (stale !== undefined) throw new Error(`The device "${stale}" was changed in the meantime. Close this dialog and start again`);
    return { ...current, devices: { ...current.devices, ...changes } };
  });
}

export const commandsOf = (owner: DeviceOwner, changes: DeviceChanges): string[] =>
  Object.entries(changes).map(([name, device]) => {
    if (device === undefined) return incus(...owner.command('remove'), name);
    const { type, ...options } = device;
    const before = own(owner.devices, name);
    if (before === undefined) return incus(...owner.command('add'), name || 'NAME', type, assignments(options));
    const changed = Object.keys({ ...before, ...device }).filter((key) => before[key] !== device[key]);
    return incus(...owner.command('set'), name, assignments(Object.fromEntries(changed.map((key) => [key, device[key] ?? '']))));
  });
