/**
 * Renewals must not wait for the disk of the run directory. So if that has a directory `lease.memory`, the lease and its extension are
 * symlinks into it. Every release reads through them, and an older daemon replaces them with files. See decision 118.
 */
import { join } from 'node:path';
import { existsSync, mkdirSync, mkdtempSync, readlinkSync, renameSync, symlinkSync, unlinkSync } from '../../host/lanes/blocking.js';

const MEMORY = 'lease.memory';

export const memoryOf = (runDir: string): string => join(runDir, MEMORY);

export const isLinkedToMemory = (path: string): boolean => targetOf(path)?.startsWith(`${MEMORY}/`) === true;

export function linkToMemory(path: string, name: string): void {
  if (!isLinkedToMemory(path)) replaceWithLink(path, join(MEMORY, name));
}

/** @param parent Where to create the directory. Undefined: only a mount of the operator counts. */
export function provideMemory(runDir: string, parent: string | undefined): void {
  const memory = memoryOf(runDir);
  if (parent === undefined) {
    // A copy of a state directory must not renew the lease of its original.
    if (targetOf(memory) !== undefined) unlinkSync(memory);
  } else if (!existsSync(memory)) {
    mkdirSync(parent, { recursive: true, mode: 0o700 });
    replaceWithLink(memory, mkdtempSync(join(parent, 'lease-')));
  }
}

function replaceWithLink(path: string, target: string): void {
  const staged = `${path}.link`;
  if (targetOf(staged) !== undefined) unlinkSync(staged);
  symlinkSync(target, staged);
  renameSync(staged, path);
}

function targetOf(path: string): string | undefined {
  try {
    return readlinkSync(path, 'utf8');
  } catch (error) {
    if (['ENOENT', 'EINVAL'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
}
