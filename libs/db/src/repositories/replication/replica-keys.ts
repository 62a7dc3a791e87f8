/** The keys of the root disk that a replica has. See `docs/decisions/0136-failover-and-updates.md`. */
import { GENERATION_KEY } from '@incus/api/instances/generation.js';
import { IMAGE_CONFIG_KEY, parseImageConfig } from '@incus/api/instances/oci-config.js';
import { imageNameOf, rootDiskKeysOf, withRootDiskKeys } from '@incus/api/server/root-disk-keys.js';
import { APPLY_KEYS, urlOfMark } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import { parseConfig, replaceConfig } from '../core/config-rows.js';
import { findInstanceById, type InstanceRecord } from '../instances/instances.repository.js';
import { stackIdOfService } from '../stacks/stack-policy.repository.js';
import { findStackById, updateStack } from '../stacks/stacks.repository.js';

const textOf = (view: View, replicaId: number): string | undefined =>
  view.get<{ config: string }>('SELECT config FROM replicas_keys WHERE replica_id = ?', replicaId)?.config;

/** Undefined for a replica that release 0.4.0 has updated last. */
export function findReplicaKeys(view: View, replicaId: number): ConfigMap | undefined {
  const text = textOf(view, replicaId);
  return text === undefined ? undefined : parseConfig(text);
}

/** Whether the next update of the replica would record different keys. */
export const lacksKeys = (view: View, replicaId: number, config: ConfigMap): boolean =>
  textOf(view, replicaId) !== JSON.stringify(rootDiskKeysOf(config));

/** Writes nothing if the replica has these keys already. @param config Undefined: they are unknown. */
export function putReplicaKeys(tx: Tx, replicaId: number, config: ConfigMap | undefined): void {
  const text = config && JSON.stringify(rootDiskKeysOf(config));
  if (text === textOf(tx, replicaId)) return;
  tx.run('DELETE FROM replicas_keys WHERE replica_id = ?', replicaId);
  // With the ID of the replica, updates that end together do not compete for the next one.
  if (text !== undefined) tx.run('INSERT INTO replicas_keys (id, replica_id, config) VALUES (?, ?, ?)', replicaId, replicaId, text);
}

/** Whether a rebuild or a restore lies between the two. */
const isOtherRootDisk = (one: ConfigMap, other: ConfigMap): boolean => one[GENERATION_KEY] !== other[GENERATION_KEY];

/**
 * For an instance that goes on with a replica. If its root disk was replaced after that replica, it gets the keys of the former disk.
 * @returns The name of that disk's image. Undefined: the keys stay.
 */
export function adoptReplicaKeys(tx: Tx, instanceId: number, replicaId: number): string | undefined {
  const keys = findReplicaKeys(tx, replicaId);
  const instance = findInstanceById(tx, instanceId);
  if (keys === undefined || instance === undefined || !isOtherRootDisk(keys, instance.config)) return undefined;
  replaceConfig(tx, { table: 'instances_config', owner: 'instance_id', id: instanceId }, withRootDiskKeys(instance.config, keys));
  giveReturnedKeysToStack(tx, instance, keys);
  return imageNameOf(keys);
}

/** The keys that a person or a file has chosen. */
function chosenKeys(config: ConfigMap): string[] {
  const ofImage = parseImageConfig(config[IMAGE_CONFIG_KEY] ?? '') ?? {};
  return Object.keys(config).filter((key) => !/^(image|volatile|user)\./.test(key) && config[key] !== ofImage[key]);
}

/** The lost update has removed these keys. The next apply removes them again only if the stack owns them. */
function giveReturnedKeysToStack(tx: Tx, { id, config }: InstanceRecord, keys: ConfigMap): void {
  const stack = findStackById(tx, stackIdOfService(tx, id) ?? 0);
  const url = urlOfMark(config[APPLY_KEYS.set]);
  const written = stack?.written[url];
  if (stack === undefined || written === undefined) return;
  const known = new Set([...chosenKeys(config), ...written.config]);
  const returned = chosenKeys(keys).filter((key) => !known.has(key));
  if (returned.length === 0) return;
  updateStack(tx, { ...stack, written: { ...stack.written, [url]: { ...written, config: [...written.config, ...returned] } } });
}
