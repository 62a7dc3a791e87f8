import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Config, PoolSpec } from '../contract/specs.js';
import { MEMBERS } from '../layout/volume-layout.js';
import { readdir } from '../../host/lanes/files.js';

/** A pool whose source is on a file system that all members mount, such as CephFS. Each member has a private directory in it. */

export const SHARED_KEY = 'dir.shared';

export const isShared = (config: Config): boolean => isTrue(config[SHARED_KEY]);

/** See `TreeBackEnd.ownRoot`. */
export const ownRootOf = (pool: PoolSpec): string => (isShared(pool.config) ? join(pool.path, MEMBERS, pool.member ?? '') : pool.path);

export async function hasOtherMembers(pool: PoolSpec): Promise<boolean> {
  return isShared(pool.config) && (await readdir(join(pool.path, MEMBERS))).some((name) => name !== pool.member);
}
