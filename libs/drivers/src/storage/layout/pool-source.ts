import { basename, dirname, join, resolve } from 'node:path';
import { isWithin } from '@incus/base/paths.js';
import { ifPresent } from '../../host/files/if-present.js';
import type { PoolSpec } from '../contract/specs.js';
import { realpath } from '../../host/lanes/files.js';

/** Follows the links in a path whose end need not exist. */
const resolved = async (path: string): Promise<string> =>
  (await ifPresent(realpath(path))) ?? join(await resolved(dirname(path)), basename(path));

/**
 * Whether a directory is the daemon's own or below it, other than the pool's place there. A pool on it would share directories
 * such as `images` with the daemon, and delete them at its end.
 */
export async function isDaemonDirectory(pool: PoolSpec, source: string): Promise<boolean> {
  // The pool is at INCUS_DIR/storage-pools/NAME.
  const [real, place, ours] = await Promise.all([resolved(resolve(source)), resolved(pool.path), resolved(dirname(dirname(pool.path)))]);
  return real !== place && isWithin(real, ours);
}
