import { join } from 'node:path';
import { lstat, readdir } from '../lanes/files.js';
import { isLaneFault } from '../lanes/lane.js';
import { change, runStep } from '../lanes/steps.js';

/** A directory with more entries is not small. */
const ENTRIES_MAX = 8;
/** Removing a large file takes a while, and only a program can be stopped. */
const FILE_BYTES_MAX = 1 << 20;

/**
 * Removes a directory of a few small files and empty directories, such as a volume that was never filled, without starting a program.
 * Nothing may be mounted on the directory itself.
 * @returns Whether nothing is left. Otherwise the caller removes it recursively, which reports the reason.
 */
export async function removeSmallFolder(path: string): Promise<boolean> {
  try {
    // What a link leads to is not ours to empty.
    if (!(await lstat(path)).isDirectory()) return false;
    const entries = (await readdir(path)).map((name) => join(path, name));
    if (entries.length > ENTRIES_MAX) return false;
    const found = await Promise.all(entries.map((entry) => lstat(entry)));
    if (found.some((entry) => !entry.isDirectory() && entry.size > FILE_BYTES_MAX)) return false;
    const removals = entries.map((entry, at) => (found[at]?.isDirectory() === true ? change.rmdir(entry) : change.unlink(entry)));
    await runStep(...removals, change.rmdir(path));
    return true;
  } catch (error) {
    if (isLaneFault(error)) throw error;
    return false;
  }
}
