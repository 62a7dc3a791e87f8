/** Backups must stay readable when the server's disk is full. */
import { join } from 'node:path';
import { ifPresent } from '../host/files/if-present.js';
import { mkdir, mkdtemp, statfs } from '../host/lanes/files.js';

const CACHE_ROOM_BYTES = 128 * 1024 * 1024;

export const isUnwritable = (error: unknown): boolean =>
  ['ENOSPC', 'EDQUOT', 'EROFS'].includes((error as NodeJS.ErrnoException).code ?? '');

/** restic fails if it cannot add to its cache. */
export async function cacheFlags(cache: string): Promise<string[]> {
  const space = await ifPresent(statfs(cache));
  return space !== undefined && space.bavail * space.bsize >= CACHE_ROOM_BYTES ? [] : ['--no-cache'];
}

/** With `INCUS_DIR`, the scratch directory is on a disk, and not in `/run`. */
export async function makeRunFolder(scratch: string): Promise<string> {
  try {
    await mkdir(scratch, { recursive: true, mode: 0o700 });
    return await mkdtemp(join(scratch, 'run-'));
  } catch (error) {
    if (!isUnwritable(error)) throw error;
    return mkdtemp('/run/incus-restic-');
  }
}
