/** Questions about a directory or a file that may be changing. They follow no symbolic link in it. */
import { Fault } from '@incus/base/fault.js';
import { statfs } from '../lanes/files.js';
import { run, TRANSFER } from '../programs/process.js';

/** XFS, btrfs, ZFS and bcachefs by their `f_type`. */
const REFLINK_FILE_SYSTEMS: ReadonlySet<number> = new Set([0x58465342, 0x9123683e, 0x2fc12fc1, 0xca451a4e]);

/** Whether a copy within the file system of the path may take next to no space. */
export const mayShareBlocks = async (path: string): Promise<boolean> => REFLINK_FILE_SYSTEMS.has((await statfs(path)).type);

export async function usedBytes(path: string): Promise<number> {
  // It also fails for a file that vanishes, but still prints the sum.
  const { stdout, stderr } = await run(['du', '--summarize', '--block-size=1', '--', path], TRANSFER);
  const bytes = Number.parseInt(stdout, 10);
  if (Number.isNaN(bytes)) throw new Fault('internal', `Failed to measure ${path}: ${stderr.trim()}`);
  return bytes;
}

/** True when in doubt. @param path Absolute. */
export async function hasChangedSince(path: string, sinceMs: number): Promise<boolean> {
  const { exitCode, stdout } = await run(['find', path, '-newerct', `@${(sinceMs / 1000).toFixed(3)}`, '-print', '-quit'], TRANSFER);
  return exitCode !== 0 || stdout !== '';
}
