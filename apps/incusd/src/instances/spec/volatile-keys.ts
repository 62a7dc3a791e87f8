import { randomInt, randomUUID } from 'node:crypto';
import { withConfig } from '../core/with-config.js';
import { isStaleVolatile, missingVolatile } from '../devices/device-rules.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { SOCKET_ID_KEY } from '@incus/db/repositories/instances/socket-ids.repository.js';
import type { View } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { nicNames } from '../devices/nic/nic-selectors.js';
import { randomMac } from '../devices/nic/random-mac.js';

/** Whether the guest has reported that it is ready. */
export const READY_KEY = 'volatile.last_state.ready';

/** Adds the volatile keys that the devices need, and removes those of removed devices. */
export function withVolatile(view: View, instance: InstanceRecord): InstanceRecord {
  const missing = missingVolatile(instance.expandedDevices, instance.expandedConfig, () => randomMac(view, instance.project));
  const entries = Object.entries({ ...instance.config, ...missing });
  const config = Object.fromEntries(entries.filter(([key]) => !isStaleVolatile(key, instance.expandedDevices)));
  return { ...instance, config, expandedConfig: { ...instance.expandedConfig, ...missing } };
}

/** The vsock context IDs that a guest can have. 0 to 2 and the highest one are reserved. */
const SOCKET_IDS = { first: 3, last: 2 ** 32 - 2 };

/**
 * Gives a VM a vsock context ID, which it keeps from its first start on.
 * @param isNew The VM is new on this member, so a different VM may have its ID.
 */
export function withSocketId(instance: InstanceRecord, taken: () => ReadonlySet<number>, { isNew = false } = {}): InstanceRecord {
  const present = instance.config[SOCKET_ID_KEY] ?? '';
  if (INSTANCE_TYPES[instance.type].sharesKernel || (present !== '' && !isNew)) return instance;
  const others = taken();
  if (present !== '' && !others.has(Number(present))) return instance;
  let id: number;
  do id = randomInt(SOCKET_IDS.first, SOCKET_IDS.last);
  while (others.has(id));
  return withConfig(instance, { [SOCKET_ID_KEY]: String(id) });
}

/** The keys that differ between two versions of an instance's own configuration. Removed keys get an empty value. */
export function configChanges(before: ConfigMap, after: ConfigMap): Record<string, string> {
  const gone = Object.keys(before).filter((key) => after[key] === undefined);
  const changed = Object.entries(after).filter(([key, value]) => before[key] !== value);
  return { ...Object.fromEntries(gone.map((key) => [key, ''])), ...Object.fromEntries(changed) };
}

/** The keys that cloud-init reads at its first run. */
const CLOUD_INIT_KEYS = ['cloud-init', 'user'].flatMap((prefix) =>
  ['vendor-data', 'user-data', 'network-config'].map((key) => `${prefix}.${key}`),
);

/** Sets a new instance ID if a change concerns cloud-init, which makes cloud-init run again. */
export function withCloudInitId(before: InstanceRecord, after: InstanceRecord): InstanceRecord {
  const names = (instance: InstanceRecord): string =>
    [...nicNames(instance.expandedDevices, instance.expandedConfig).values()].sort().join(' ');
  const changed = CLOUD_INIT_KEYS.some((key) => before.expandedConfig[key] !== after.expandedConfig[key]) || names(before) !== names(after);
  return changed ? withConfig(after, { 'volatile.cloud-init.instance-id': randomUUID() }) : after;
}
