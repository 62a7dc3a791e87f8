import { join } from 'node:path';
import { open, rm, statfs } from '@incus/drivers/host/lanes/files.js';
import type { DiskFacts } from '../../../core/member/member-facts.js';

const WRITES = 3;
const BLOCK = Buffer.alloc(4096, 1);

/** Measures the disk with writes of its own, because an idle log has no recent ones. */
export async function measureDisk(directory: string): Promise<DiskFacts> {
  const { blocks, bavail, bsize } = await statfs(directory);
  const space = { used: (blocks - bavail) * bsize, total: blocks * bsize };
  try {
    return { space, writeMs: await fastestWriteMs(join(directory, 'health-probe')) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOSPC') return { space };
    throw error;
  }
}

/** The fastest of several, so that one busy moment is no finding. */
async function fastestWriteMs(path: string): Promise<number> {
  const file = await open(path, 'w', 0o600);
  try {
    await rm(path);
    let fastestMs = Number.POSITIVE_INFINITY;
    for (let count = 0; count < WRITES; count++) {
      const begunMs = performance.now();
      await file.write(BLOCK, 0, BLOCK.length, 0);
      await file.datasync();
      fastestMs = Math.min(fastestMs, performance.now() - begunMs);
    }
    return fastestMs;
  } finally {
    await file.close();
  }
}
