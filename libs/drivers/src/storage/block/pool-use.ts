import { join } from 'node:path';
import type { PoolSpec } from '../contract/specs.js';
import { HOLDS, makeFolder } from '../layout/volume-layout.js';
import { existsSync, writeFileSync } from '../../host/lanes/blocking.js';

const markerOf = (pool: PoolSpec): string => join(pool.path, HOLDS, 'used');

/** Proves that the shared storage is this pool's, and not that of a different server, because of which a creation failed. */
export const wasUsed = (pool: PoolSpec): boolean => existsSync(markerOf(pool));

export function recordUse(pool: PoolSpec): void {
  makeFolder(join(pool.path, HOLDS), 0o700);
  if (!wasUsed(pool)) writeFileSync(markerOf(pool), '', { flush: true });
}
