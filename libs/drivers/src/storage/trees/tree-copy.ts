import { dirname } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { formatByteSize } from '@incus/api/values/units.js';
import { run } from '../programs/programs.js';
import { copyDisk } from '../../disk/disk-content.js';
import { diskIn, fileDisk } from '../../disk/disk-file.js';
import type { ProcessResult } from '../../host/programs/process.js';

export interface CopyOptions {
  readonly signal?: AbortSignal;
  /** Runs the copy at a low CPU priority. */
  readonly background?: boolean;
}

/** What clones directory trees. */
export interface Copier {
  /**
   * @param target An empty directory, or nothing. On failure it is left as far as it came.
   * @throws Fault `internal`
   */
  copy(source: string, target: string, options?: CopyOptions): Promise<void>;
}

/** Copies the volume or snapshot in a directory. Its disk may be a device there, and becomes a file here. */
export async function copyVolume(copier: Copier, from: string, path: string, signal: AbortSignal): Promise<void> {
  await copier.copy(from, path, { signal });
  const disk = await diskIn(from);
  if (disk !== undefined && dirname(disk) !== from) await copyDisk(disk, fileDisk(path), signal);
}

/**
 * Clones directory trees with everything that belongs to files: owners, modes, times, attributes, hard links, holes.
 * The native program does it with several threads; without it `cp` does the same more slowly.
 */
export class TreeCopier implements Copier {
  /** @param program The native copier and its first arguments, such as `[…/incus-sidecar, 'copy']`. */
  constructor(private readonly program: readonly [string, ...string[]] | undefined) {}

  async copy(source: string, target: string, options: CopyOptions = {}): Promise<void> {
    const calm = options.background === true ? ['nice', '-n', '10'] : [];
    const command =
      this.program === undefined
        ? ['cp', '--archive', '--reflink=auto', '--no-target-directory', '--', source, target]
        : [...this.program, source, target];
    const argv = [...calm, ...command] as [string, ...string[]];
    const result = await run(argv, options.signal === undefined ? {} : { signal: options.signal });
    if (result.exitCode !== 0) throw await copyFailure(source, result);
  }
}

export async function copyFailure(source: string, { exitCode, stderr }: Omit<ProcessResult, 'stdout'>): Promise<Fault> {
  const said = stderr.trim().slice(-2000);
  if (said.includes('No space left on device')) return noSpace(source, said);
  return new Fault('internal', `Failed to copy: ${said || `exit status ${exitCode}`}`);
}

/** Adds the space that the copy needs to the error. */
async function noSpace(source: string, said: string): Promise<Fault> {
  const counted = await run(['du', '--summarize', '--block-size=1', '--', source]);
  const bytes = Number.parseInt(counted.stdout, 10);
  const needed = Number.isNaN(bytes) ? '' : `, ${formatByteSize(bytes)} are needed`;
  return new Fault('internal', `Failed to copy: run out of disk space${needed}`, { said });
}
