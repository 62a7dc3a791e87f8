import { constants, type Dirent, type Stats } from 'node:fs';
import { lstat, open, readdir, readlink, realpath, stat } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { type DirectoryEntry, type SftpClient, writeFlags } from '@incus/client/sftp-client.js';
import { printWarning } from '../../../output/stdio.js';
import { localMode } from '../../file/local-files.js';
import type { FileAttributes } from '@incus/client/sftp-packets.js';

/** Each file takes several round trips. */
const FILES_AT_ONCE = 16;

const seconds = (ms: number): number => Math.max(0, Math.floor(ms / 1000));

/** On Linux, `work` gets a path that leads to this very directory, also if a writer puts a link in its place. */
async function pinned(directory: string, work: (path: string) => Promise<void>): Promise<void> {
  if (process.platform !== 'linux') return work(directory);
  const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  const path = `/proc/self/fd/${handle.fd}`;
  try {
    await work(path);
  } catch (error) {
    const failure = error as NodeJS.ErrnoException;
    if (failure.path !== undefined) failure.path = failure.path.replace(path, () => directory);
    throw error;
  } finally {
    await handle.close();
  }
}

type Kind = 'file' | 'directory' | 'link' | 'other';

const KINDS: Readonly<Record<number, Kind>> = {
  [constants.S_IFREG]: 'file',
  [constants.S_IFDIR]: 'directory',
  [constants.S_IFLNK]: 'link',
};

export const kindOf = ({ mode = 0 }: Pick<FileAttributes, 'mode'>): Kind => KINDS[mode & constants.S_IFMT] ?? 'other';

/** A volume on ext4 has a lost+found of its own. */
const isContent = (directory: string, name: string): boolean => !['.', '..'].includes(name) && (directory !== '/' || name !== 'lost+found');

export async function remoteEntries(sftp: SftpClient, directory: string): Promise<(DirectoryEntry & { readonly path: string })[]> {
  const entries = (await sftp.readDir(directory)).filter(({ name }) => isContent(directory, name));
  return entries.map((entry) => ({ ...entry, path: posix.join(directory, entry.name) }));
}

/** Copies a file or a directory into a volume, with owners, modes, times and links. */
export class TreeCopy {
  private count = 0;

  /** @param options `replaces`: the volume has an earlier copy. Files and directories keep their inodes, since services may mount them. */
  constructor(
    private readonly sftp: SftpClient,
    private readonly onProgress: (files: number) => void,
    private readonly options: { readonly replaces?: boolean } = {},
  ) {}

  async run(source: string, target: string): Promise<void> {
    await this.copy(await realpath(source), target, await stat(source), this.options.replaces === true);
  }

  private async copy(source: string, target: string, stats: Stats, exists: boolean): Promise<void> {
    const { sftp } = this;
    this.onProgress(++this.count);
    if (stats.isSymbolicLink()) return sftp.symlink(await readlink(source), target);
    if (stats.isDirectory()) await pinned(source, (directory) => this.copyDirectory(directory, target, exists));
    else if (stats.isFile()) await this.copyFile(source, target);
    else return printWarning(`${await realpath(source)} is a socket, a pipe or a device, and is not copied`);
    // A change of the owner clears the set-user-ID bit.
    await sftp.setStat(target, { uid: stats.uid, gid: stats.gid });
    await sftp.setStat(target, { mode: localMode(stats), accessed: seconds(stats.atimeMs), modified: seconds(stats.mtimeMs) });
  }

  private async copyFile(source: string, target: string): Promise<void> {
    // It may have become a link or a pipe since it was listed.
    const local = await open(source, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    const file = await this.sftp.open(target, writeFlags(false));
    await pipeline(local.createReadStream(), file.writer());
    await file.sync();
    await file.close();
  }

  /** Removes what the directory no longer has. @returns The names of the files and directories that stay. */
  private async clear(target: string, entries: readonly Dirent[]): Promise<Set<string>> {
    const wanted = new Map(entries.map((entry) => [entry.name, entry.isFile() ? 'file' : entry.isDirectory() ? 'directory' : undefined]));
    const kept = new Set<string>();
    for (const { name, path, attributes } of await remoteEntries(this.sftp, target)) {
      const kind = kindOf(attributes);
      if (wanted.get(name) === kind) kept.add(name);
      else if (kind === 'directory') await this.clear(path, []).then(() => this.sftp.rmdir(path));
      else await this.sftp.remove(path);
    }
    return kept;
  }

  private async copyDirectory(source: string, target: string, exists: boolean): Promise<void> {
    const entries = (await readdir(source, { withFileTypes: true })).filter(({ name }) => isContent(target, name));
    const kept = exists ? await this.clear(target, entries) : new Set<string>();
    const copyEntry = async (name: string): Promise<void> =>
      this.copy(join(source, name), posix.join(target, name), await lstat(join(source, name)), kept.has(name));
    if (target !== '/' && !exists) await this.sftp.mkdir(target);
    const files = entries.filter((entry) => !entry.isDirectory());
    while (files.length > 0) {
      // The directory stays open until all have ended.
      const outcomes = await Promise.allSettled(files.splice(0, FILES_AT_ONCE).map(({ name }) => copyEntry(name)));
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    }
    for (const { name } of entries.filter((entry) => entry.isDirectory())) await copyEntry(name);
  }
}
