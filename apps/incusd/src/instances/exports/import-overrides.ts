import { invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { withoutIdentity } from '@incus/api/server/copy-rules.js';
import type { Layer } from '../create/new-instance-planner.js';

/** Keys and device options that replace those of the instance in a backup, but not those of its snapshots. An empty value removes one. */
export type ImportOverrides = Layer;

/**
 * Reads the headers `X-Incus-config` (`KEY=VALUE …`) and `X-Incus-devices` (`DEVICE,KEY=VALUE …`).
 * @throws Fault `invalid`
 */
export function parseOverrides(configHeader: string, devicesHeader: string): ImportOverrides | undefined {
  if (configHeader + devicesHeader === '') return undefined;
  const config = entriesOf(configHeader).map((entry): [string, string] => {
    const [, key, value] = /^([^=]+)=(.*)$/s.exec(entry) ?? [];
    if (key === undefined || value === undefined) throw invalid(`Failed to parse config <key>=<value>: ${quote(entry)}`);
    return [key, value];
  });
  const devices = new Map<string, ConfigMap>();
  for (const entry of entriesOf(devicesHeader)) {
    const [, name, key, value] = /^([^,]+),([^=]+)=(.*)$/s.exec(entry) ?? [];
    if (name === undefined || key === undefined || value === undefined)
      throw invalid(`Failed to parse device <device>,<key>=<value>: ${quote(entry)}`);
    devices.set(name, { ...devices.get(name), [key]: value });
  }
  return { config: Object.fromEntries(config), devices: Object.fromEntries(devices) };
}

/** Clients send UTF-8, and Node reads headers as Latin-1. */
const entriesOf = (header: string): string[] => Buffer.from(header, 'latin1').toString().split(' ').filter(Boolean);

export const merged = (base: ConfigMap, changes: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries({ ...base, ...changes }).filter(([key]) => changes[key] !== ''));

export function withConfig(backup: DescribedBackup, config: ConfigMap): DescribedBackup {
  const { container } = backup.config;
  return { ...backup, config: { ...backup.config, container: { ...container, config: merged(container.config, config) } } };
}

/** A device of a profile is copied, as by `incus launch --device`. An override with a different `type` replaces the device. */
export function withDevices(own: DevicesMap, expanded: DevicesMap, { devices }: ImportOverrides): DevicesMap {
  const changed = Object.entries(devices).map(([name, options]): [string, ConfigMap] => {
    const { type } = options;
    const base = Object.hasOwn(expanded, name) ? expanded[name] : undefined;
    if (base === undefined && !type)
      throw invalid(`Neither the backup nor its profiles have a device ${quote(name)}. Give its type to add it`);
    const isKept = type === undefined || (Object.hasOwn(own, name) && type === base?.['type']);
    return [name, merged((isKept && base) || {}, options)];
  });
  return { ...own, ...Object.fromEntries(changed) };
}

/** The part of a configuration that came from the backup. */
export function withoutOverrides({ config, devices }: Layer, overrides: ImportOverrides): Layer {
  const without = <T>(all: Readonly<Record<string, T>>, named: object): Record<string, T> =>
    Object.fromEntries(Object.entries(all).filter(([key]) => !Object.hasOwn(named, key)));
  return { config: without(config, overrides.config), devices: without(devices, overrides.devices) };
}

/** For a second instance of a stack's service. */
export function asCopy(described: DescribedBackup): DescribedBackup {
  const { container } = described.config;
  return { ...described, config: { ...described.config, container: { ...container, ...withoutIdentity(container, container) } } };
}
