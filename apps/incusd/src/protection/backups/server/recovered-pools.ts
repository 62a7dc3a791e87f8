/** The pools of a lost server, on the new one. The daemon creates only those that lie in its own state directory. */
import { join } from 'node:path';
import { shellCommand } from '@incus/base/shell-command.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { StoragePoolRecord } from '@incus/db/repositories/storage/storage-pools.repository.js';

export type Pool = Pick<StoragePoolRecord, 'name' | 'driver' | 'config'>;

/** Consent that was given for the lost disks does not hold for the new ones. */
const isOfLostDisks = (key: string): boolean =>
  key.startsWith('volatile.') || ['source', 'source.wipe', 'lvm.vg.force_reuse'].includes(key);

const sourceOf = ({ config }: Pool): string => config['volatile.initial_source'] ?? config['source'] ?? '';
const isOwnDirectory = (pool: Pool): boolean => sourceOf(pool).endsWith(`/storage-pools/${pool.name}`);

export const isInStateDirectory = (pool: Pool): boolean =>
  sourceOf(pool) === '' || isOwnDirectory(pool) || sourceOf(pool).endsWith(`/disks/${pool.name}.img`);

/** The keys with which the lost pool was created. */
export function creationConfig(pool: Pool): ConfigMap {
  const config = Object.fromEntries(Object.entries(pool.config).filter(([key]) => !isOfLostDisks(key)));
  return isInStateDirectory(pool) ? config : { source: sourceOf(pool), ...config };
}

/** @param storagePools The directory of the pools on this server. */
export const ownCreationConfig = (pool: Pool, storagePools: string): ConfigMap => ({
  ...creationConfig(pool),
  ...(isOwnDirectory(pool) ? { source: join(storagePools, pool.name) } : {}),
});

export function poolProblems(lost: readonly Pool[], present: readonly Pool[]): string[] {
  const isIn = (pools: readonly Pool[], { name }: Pool): boolean => pools.some((pool) => pool.name === name);
  const command = (pool: Pool): string =>
    shellCommand(
      'incus',
      'storage',
      'create',
      pool.name,
      pool.driver,
      ...Object.entries(creationConfig(pool)).map((pair) => pair.join('=')),
    );
  return [
    ...present.filter((pool) => !isIn(lost, pool)).map(({ name }) => `The backup has no storage pool ${quote(name)}. Delete it here`),
    ...lost
      .filter((pool) => !isIn(present, pool) && !isInStateDirectory(pool))
      .map(
        (pool) => `Create storage pool ${quote(pool.name)} on an empty disk or directory. On the lost server that was: ${command(pool)}`,
      ),
  ];
}

/** A pool stays as it was created here. It gets back the keys that do not describe its disk. */
export function withLostKeys(present: Pool, pools: readonly Pool[]): Pool {
  const lost = pools.find(({ name }) => name === present.name);
  const kept = lost?.driver === present.driver ? /^(user|volume|rsync)\./ : /^user\./;
  const keys = Object.entries(lost?.config ?? {}).filter(([key]) => kept.test(key));
  return { ...present, config: { ...Object.fromEntries(keys), ...present.config } };
}
