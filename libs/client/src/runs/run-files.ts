import { mkdir, realpath, stat } from 'node:fs/promises';
import { posix } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '../incus-client.js';
import { SftpClient } from '../sftp-client.js';
import type { KnownEntries } from './tree-copy.js';
import { TreePull } from './tree-pull.js';
import { type Owner, TreePush } from './tree-push.js';

/** A directory of the client, or a file. It is copied into the instance, and what the job adds or changes is copied back. */
export interface RunDirectory {
  /** A missing one is created, unless it is `readOnly`. */
  readonly local: string;
  /** In the instance. */
  readonly path: string;
  /** Nothing is copied back. */
  readonly readOnly?: boolean | undefined;
}

/** A file of the instance, or the content of a directory, that is copied into the directory `local` after the job. */
export type RunCopyOut = Omit<RunDirectory, 'readOnly'>;

const NAMED_FAILURES_MAX = 5;

/** The files that one run exchanges with its client. */
export class RunFiles {
  private directories: readonly (RunDirectory & { readonly isFile: boolean })[] = [];
  private results: readonly RunCopyOut[] = [];

  private constructor(
    private readonly client: IncusClient,
    private readonly wanted: { readonly directories: readonly RunDirectory[]; readonly results: readonly RunCopyOut[] },
    private readonly known: KnownEntries,
  ) {}

  /** Checks the paths, and changes nothing. @param disks The run's volumes and caches. */
  static async plan(
    client: IncusClient,
    directories: readonly RunDirectory[],
    results: readonly RunCopyOut[],
    disks: readonly { readonly path: string }[],
  ): Promise<RunFiles> {
    for (const { path } of [...directories, ...results])
      if (!path.startsWith('/') || normalized(path) === '/') throw new Error(`Invalid path "${path}": use an absolute path below /`);
    for (const { local, readOnly } of directories) {
      const kind = await kindOf(local);
      if (kind === 'other' || (kind === 'missing' && readOnly)) throw new Error(`Cannot copy "${local}": it is not a directory or a file`);
    }
    for (const { local } of results)
      if (!['missing', 'directory'].includes(await kindOf(local))) throw new Error(`Cannot copy into "${local}": it is not a directory`);
    const mounts = new Set([...directories, ...disks].map(({ path }) => normalized(path)));
    return new RunFiles(client, { directories, results }, { sent: new Map(), mounts });
  }

  async copyIn(instance: string, owner: Owner): Promise<void> {
    // Before the job runs, so that no link of the job can lead one of them elsewhere.
    this.directories = await Promise.all(this.wanted.directories.map(resolved));
    this.results = await Promise.all(this.wanted.results.map(resolved));
    if (this.directories.length === 0) return;
    await this.connected(instance, async (sftp) => {
      const push = new TreePush(sftp, owner, this.known, this.warn);
      for (const { local, path } of this.directories) await push.copy(local, path);
    });
  }

  /** A job that has failed may lack its results, and its own failure matters more: missing files are then only a warning. */
  async copyOut(instance: string, exitCode: number): Promise<void> {
    try {
      await this.pull(instance);
    } catch (cause) {
      const message = `Cannot copy all results from the instance: ${messageOf(cause)}`;
      if (exitCode === 0) throw new Error(message, { cause });
      this.warn(message);
    }
  }

  private async pull(instance: string): Promise<void> {
    const returning = this.directories.filter(({ readOnly }) => !readOnly);
    if (returning.length + this.results.length === 0) return;
    await this.connected(instance, async (sftp) => {
      const changes = new TreePull(sftp, this.known, this.warn);
      const everything = new TreePull(sftp, { sent: new Map(), mounts: new Set() }, this.warn);
      for (const { local, path, isFile } of returning) await (isFile ? changes.copyFile(path, local) : changes.copy(path, local));
      for (const { local, path } of this.results) await everything.copy(path, local);
      const failures = [...changes.failures, ...everything.failures];
      const rest = failures.length > NAMED_FAILURES_MAX ? [`and ${failures.length - NAMED_FAILURES_MAX} more`] : [];
      if (failures.length > 0) throw new Error([...failures.slice(0, NAMED_FAILURES_MAX), ...rest].join('; '));
    });
  }

  private readonly warn = (text: string): void => this.client.options.onWarning?.(text);

  private async connected(instance: string, work: (sftp: SftpClient) => Promise<void>): Promise<void> {
    const sftp = await SftpClient.ofInstance(this.client, instance);
    try {
      await work(sftp);
    } finally {
      sftp.close();
    }
  }
}

const normalized = (path: string): string => posix.normalize(path).replace(/(.)\/$/, '$1');

async function kindOf(local: string): Promise<'missing' | 'directory' | 'file' | 'other'> {
  try {
    const stats = await stat(local);
    if (stats.isDirectory()) return 'directory';
    return stats.isFile() ? 'file' : 'other';
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 'missing';
    throw error;
  }
}

async function resolved<T extends RunCopyOut>(given: T): Promise<T & { readonly isFile: boolean }> {
  const isFile = (await kindOf(given.local)) === 'file';
  if (!isFile) await mkdir(given.local, { recursive: true });
  return { ...given, local: await realpath(given.local), path: normalized(given.path), isFile };
}
