import { conflict } from '@incus/base/fault.js';
import type { ProcessResult } from '../../host/programs/process.js';
import { type Argv, isMissing, outputOf, runBounded } from './bounded-programs.js';
import { type Guard, REFUSED } from './change-guard.js';
import type { Liveness } from './liveness.js';

const STEP_MS = 60_000;
/** For programs whose time grows with the volume. */
const LONG_MS = 24 * 3600 * 1000;
/** For answers that a list waits for. */
const GLANCE_MS = 3_000;
const QUOTA = 'ceph.quota.max_bytes';

/**
 * File access in a mounted pool. A system call there blocks while Ceph is silent, and a change has to be refused when its member has
 * lost the volume. So each step is a program with a time limit, and none starts unless Ceph has just answered.
 */
export class CephfsFiles {
  /** @param stopped Ends the programs that take long. */
  constructor(
    readonly liveness: Liveness,
    private readonly stopped: AbortSignal,
    readonly guard: Guard = (argv) => argv,
  ) {}

  /** The same files, for the steps of a change. These throw a Fault `conflict` when the guard refuses them. */
  guarded(guard: Guard): CephfsFiles {
    return new CephfsFiles(this.liveness, this.stopped, guard);
  }

  async exists(path: string): Promise<boolean> {
    return (await this.ifPresent(['stat', '--format=%i', '--', path])) !== undefined;
  }

  /** Sorted. Empty for a missing directory. */
  async names(directory: string): Promise<string[]> {
    return (await this.entries(directory)).map((name) => name.replace(/\/$/, '')).sort();
  }

  async directories(directory: string): Promise<string[]> {
    return (await this.entries(directory)).flatMap((name) => (name.endsWith('/') ? [name.slice(0, -1)] : [])).sort();
  }

  /** Fails when the directory exists. In `.snap` this takes a snapshot. */
  async makeDirectory(path: string): Promise<void> {
    outputOf(await this.run(['mkdir', '--', path]));
  }

  /** Creates a directory if it is missing, and sets its owner and mode. */
  async ensureDirectory(path: string, { uid = 0, gid = 0, mode = 0o700 } = {}): Promise<void> {
    outputOf(
      await this.run(['install', '-d', '-o', `+${uid}`, '-g', `+${gid}`, '-m', `0${mode.toString(8).padStart(4, '0')}`, '--', path]),
    );
  }

  /** Safe to repeat. In `.snap` this removes a snapshot. */
  async removeDirectory(path: string): Promise<void> {
    await this.ifPresent(['rmdir', '--', path]);
  }

  async removeIfEmpty(path: string): Promise<void> {
    await this.ifPresent(['rmdir', '--ignore-fail-on-non-empty', '--', path]);
  }

  /** Safe to repeat. */
  async removeFile(...paths: readonly string[]): Promise<void> {
    outputOf(await this.run(['rm', '--force', '--', ...paths]));
  }

  async move(from: string, to: string): Promise<void> {
    outputOf(await this.run(['mv', '--no-target-directory', '--', from, to]));
  }

  /** Creates or replaces a symbolic link in one step. */
  async setLink(path: string, text: string): Promise<void> {
    outputOf(await this.run(['ln', '--symbolic', '--force', '--no-target-directory', '--', text, path]));
  }

  /** Of all members that try at once, one succeeds. @returns false when the path exists */
  async addLink(path: string, text: string): Promise<boolean> {
    const result = await this.run(['ln', '--symbolic', '--no-target-directory', '--', text, path]);
    if (result.stderr.trimEnd().endsWith('File exists')) return false;
    outputOf(result);
    return true;
  }

  readLink(path: string): Promise<string | undefined> {
    return this.ifPresent(['readlink', '--verbose', '--no-newline', '--', path]);
  }

  /** Zero: no quota. */
  async quotaOf(directory: string): Promise<number> {
    const result = await this.run(attribute(QUOTA, directory));
    return result.stderr.trimEnd().endsWith('No such attribute') ? 0 : Number(outputOf(result));
  }

  async setQuota(directory: string, bytes: number): Promise<void> {
    outputOf(await this.run(['setfattr', '-n', QUOTA, '-v', String(bytes), '--', directory]));
  }

  /** Ceph counts this in the background, so it lags by some seconds. */
  async bytesIn(directory: string): Promise<number> {
    return Number(await this.glance(attribute('ceph.dir.rbytes', directory)));
  }

  async space(path: string): Promise<{ readonly used: number; readonly total: number }> {
    const [size = 0, blocks = 0, free = 0] = (await this.glance(['stat', '--file-system', '--format=%S %b %f', '--', path]))
      .split(' ')
      .map(Number);
    return { used: (blocks - free) * size, total: blocks * size };
  }

  /** Waits until Ceph has all that this member has written to the pool. */
  flush(path: string): Promise<void> {
    return this.runLong(['sync', '--file-system', '--', path]);
  }

  /** Runs a program that copies, removes or flushes a tree. */
  async runLong(argv: Argv, signal?: AbortSignal): Promise<void> {
    outputOf(await this.run(argv, LONG_MS, signal === undefined ? this.stopped : AbortSignal.any([signal, this.stopped])));
  }

  private async glance(argv: Argv): Promise<string> {
    await this.liveness.require(GLANCE_MS);
    return outputOf(await runBounded(argv, GLANCE_MS));
  }

  /** The names of directories end in a slash. */
  private async entries(directory: string): Promise<string[]> {
    const text = await this.ifPresent(['ls', '-1AUp', '--quoting-style=literal', '--', `${directory}/`]);
    return (text ?? '').split('\n').filter((name) => name !== '');
  }

  private async ifPresent(argv: Argv): Promise<string | undefined> {
    const result = await this.run(argv);
    return isMissing(result) ? undefined : outputOf(result);
  }

  private async run(argv: Argv, limitMs = STEP_MS, signal?: AbortSignal): Promise<ProcessResult> {
    await this.liveness.require();
    const result = await runBounded(this.guard(argv), limitMs, signal);
    if (result.exitCode !== REFUSED) return result;
    throw conflict('The content of the volume is being replaced by a different process or member. Try again afterwards');
  }
}

const attribute = (name: string, path: string): Argv => ['getfattr', '--absolute-names', '--only-values', '-n', name, '--', path];
