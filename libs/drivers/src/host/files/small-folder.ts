import { join } from 'node:path';
import { lstatSync, readdirSync, rmdirSync, unlinkSync } from '../lanes/blocking.js';

/** A directory with more entries is not small. */
const ENTRIES_MAX = 8;
/** To remove a large file takes the file system a while, in which this thread would do nothing else. */
const FILE_BYTES_MAX = 1 << 20;

/**
 * Removes a directory of a few small files and empty directories, such as a volume that was never filled, by this thread: neither a program nor
 * another thread is worth starting for it. Directories that hold something refuse to go. Nothing may be mounted on the directory itself.
 * @returns Whether nothing is left. Whoever hears that something is goes the thorough way, which meets the reason again.
 */
export function removeSmallFolder(path: string): boolean {
  try {
    // What a link leads to is not ours to empty.
    if (!lstatSync(path).isDirectory()) return false;
    const entries = readdirSync(path).map((name) => join(path, name));
    if (entries.length > ENTRIES_MAX) return false;
    const found = entries.map((entry) => lstatSync(entry));
    if (found.some((entry) => !entry.isDirectory() && entry.size > FILE_BYTES_MAX)) return false;
    for (const [at, entry] of entries.entries()) {
      if (found[at]?.isDirectory() === true) rmdirSync(entry);
      else unlinkSync(entry);
    }
    rmdirSync(path);
    return true;
  } catch {
    return false;
  }
}
