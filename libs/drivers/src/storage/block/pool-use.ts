import { join } from 'node:path';
import type { PoolSpec } from '../contract/specs.js';
import { HOLDS, makeFolder } from '../layout/volume-layout.js';
import { isPresent, writeFile } from '../../host/lanes/files.js';

const markerOf = (pool: PoolSpec): string => join(pool.path, HOLDS, 'used');

/** Proves that the shared storage is this pool's, and not that of a different server, because of which a creation failed. */
export const wasUsed = (pool: PoolSpec): Promise<boolean> => isPresent(markerOf(pool));

export async function recordUse(pool: PoolSpec): Promise<void> {
  await makeFolder(join(pool.path, HOLDS), 0o700);
  if (!(await wasUsed(pool))) await writeFile(markerOf(pool), '', { flush: true });
}
