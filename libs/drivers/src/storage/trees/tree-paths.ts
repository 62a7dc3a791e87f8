import { ifPresent } from '../../host/files/if-present.js';
import type { Trees } from './trees.js';
import { lstat, rmdir } from '../../host/lanes/files.js';

export const exists = (path: string): Promise<boolean> => ifPresent(lstat(path)).then((found) => found !== undefined);

export async function removeIfEmpty(directory: string): Promise<void> {
  try {
    await rmdir(directory);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT' && code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error;
  }
}

/** Moves a tree, unless the source is missing or the target exists. */
export async function moveIfNeeded(trees: Pick<Trees, 'move'>, from: string, to: string): Promise<void> {
  if (!(await exists(to)) && (await exists(from))) await trees.move(from, to);
}
