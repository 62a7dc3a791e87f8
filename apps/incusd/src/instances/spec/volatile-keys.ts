import { randomBytes, randomInt, randomUUID } from 'node:crypto';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { readServerConfig } from '@incus/db/repositories/server-config.repository.js';
import { SOCKET_ID_KEY } from '@incus/db/repositories/socket-ids.repository.js';
import type { View } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { attachedNics } from '../devices/nic/attached-nics.js';
import { interfaces, missingVolatile, nicNames } from '../core/instance-spec.js';
import { randomMac } from '../core/random-mac.js';

/** Whether the guest said that it is ready to serve. */
export const READY_KEY = 'volatile.last_state.ready';

/** With the volatile keys its devices want, without those of devices that are gone. */
export function withVolatile(view: View, instance: InstanceRecord): InstanceRecord {
  const missing = missingVolatile(instance.expandedDevices, instance.expandedConfig, () => randomMac(view, instance.project));
  const { expandedDevices } = instance;
  const names = {
    detached: new Set(Object.keys(expandedDevices).filter((name) => isFalse(expandedDevices[name]?.['attached']))),
    devices: new Set(Object.keys(expandedDevices)),
    nics: new Set(interfaces(expandedDevices).map(([name]) => name)),
  };
  const config = Object.fromEntries(Object.entries({ ...instance.config, ...missing }).filter(([key]) => !isStale(key, names)));
  return { ...instance, config, expandedConfig: { ...instance.expandedConfig, ...missing } };
}

/** 0 to 2 and the last one have a meaning of their own. */
const SOCKET_IDS = { first: 3, last: 2 ** 32 - 2 };

/**
 * With the address for connections between host and guest that a virtual machine has from its first start on.
 * @param isNew On this member: another one may have its address.
 */
export function withSocketId(instance: InstanceRecord, taken: () => ReadonlySet<number>, { isNew = false } = {}): InstanceRecord {
  const present = instance.config[SOCKET_ID_KEY] ?? '';
  if (INSTANCE_TYPES[instance.type].sharesKernel || (present !== '' && !isNew)) return instance;
  const others = taken();
  if (present !== '' && !others.has(Number(present))) return instance;
  let id: number;
  do id = randomInt(SOCKET_IDS.first, SOCKET_IDS.last);
  while (others.has(id));
  const key = { [SOCKET_ID_KEY]: String(id) };
  return { ...instance, config: { ...instance.config, ...key }, expandedConfig: { ...instance.expandedConfig, ...key } };
}

/** How the host's ends of interfaces are named (`instances.nic.host_name`). */
export type HostNaming = 'random' | 'mac';

export const hostNaming = (view: View): HostNaming =>
  new ServerConfigValues(readServerConfig(view)).text('instances.nic.host_name') === 'mac' ? 'mac' : 'random';

/**
 * With names for the host's ends of its interfaces, which change with every start.
 * @param known Names in use, by device; nothing at a start.
 */
export function withHostNames(instance: InstanceRecord, naming: HostNaming, known: (device: string) => string | undefined): InstanceRecord {
  const chosen = (device: string, nic: ConfigMap): string => {
    const hwaddr = nic['hwaddr'] || instance.expandedConfig[`volatile.${device}.hwaddr`] || '';
    return naming === 'mac' && hwaddr !== '' ? `inc${hwaddr.replaceAll(':', '')}` : `veth${randomBytes(4).toString('hex')}`;
  };
  const names = Object.fromEntries(
    attachedNics(instance.expandedDevices)
      .filter(([, nic]) => (nic['host_name'] ?? '') === '')
      .map(([device, nic]) => [`volatile.${device}.host_name`, known(device) ?? chosen(device, nic)] as const),
  );
  return { ...instance, config: { ...instance.config, ...names }, expandedConfig: { ...instance.expandedConfig, ...names } };
}

/** Keys that differ between two versions of an instance's own config; those that are gone get an empty value. */
export function configChanges(before: ConfigMap, after: ConfigMap): Record<string, string> {
  const gone = Object.keys(before).filter((key) => after[key] === undefined);
  const changed = Object.entries(after).filter(([key, value]) => before[key] !== value);
  return { ...Object.fromEntries(gone.map((key) => [key, ''])), ...Object.fromEntries(changed) };
}

interface DeviceNames {
  /** A virtual function that such a device had is free for others. */
  readonly detached: ReadonlySet<string>;
  readonly devices: ReadonlySet<string>;
  readonly nics: ReadonlySet<string>;
}

/** `volatile.DEVICE.*` of a device that is gone, or is no interface any more. */
function isStale(key: string, { detached, devices, nics }: DeviceNames): boolean {
  const [, device, field] = /^volatile\.([^.]+)\.(hwaddr|host_name|name|bus|last_state\..*)$/.exec(key) ?? [];
  if (device === undefined || field === undefined || ['last_state', 'idmap', 'uuid', 'cloud-init'].includes(device)) return false;
  if (field === 'host_name' && detached.has(device)) return true;
  return !(field.startsWith('last_state.') || field === 'bus' ? devices : nics).has(device);
}

/** What cloud-init reads at its first run. */
const CLOUD_INIT_KEYS = ['cloud-init', 'user'].flatMap((prefix) =>
  ['vendor-data', 'user-data', 'network-config'].map((key) => `${prefix}.${key}`),
);

/** A new instance id where a change concerns cloud-init: by it, it knows to run again. */
export function withCloudInitId(before: InstanceRecord, after: InstanceRecord): InstanceRecord {
  const names = (instance: InstanceRecord): string =>
    [...nicNames(instance.expandedDevices, instance.expandedConfig).values()].sort().join(' ');
  const changed = CLOUD_INIT_KEYS.some((key) => before.expandedConfig[key] !== after.expandedConfig[key]) || names(before) !== names(after);
  if (!changed) return after;
  const id = { 'volatile.cloud-init.instance-id': randomUUID() };
  return { ...after, config: { ...after.config, ...id }, expandedConfig: { ...after.expandedConfig, ...id } };
}
