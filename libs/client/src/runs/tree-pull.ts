import { createHash, randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { chmod, lstat, mkdir, rename, rm, symlink, unlink, utimes } from 'node:fs/promises';
import { dirname, join, posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import type { DirectoryEntry, SftpClient } from '../sftp-client.js';
import { type FileAttributes, isDirectory, isRegular, isSymlink } from '../sftp-packets.js';
import { GitDirectories } from './git-directories.js';
import { inParallel, type KnownEntries, permissionsOf, stampOf } from './tree-copy.js';

/** Windows also has `\`, drives and streams, drops a final dot or space, and reserves names for devices. */
const UNSAFE_NAME = process.platform === 'win32' ? /[/\\:\0]|[. ]$|^$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)/i : /[/\0]|^\.{0,2}$/;

/**
 * Copies the files of an untrusted instance to the client. Nothing is written through a link: a file is made under a new name and
 * renamed, and a directory is entered only if it is a real one. No directory is ever replaced, so that check stays true.
 */
export class TreePull {
  /** One for each entry that was not copied. The others still are. */
  readonly failures: string[] = [];
  private readonly git = new GitDirectories();

  constructor(
    private readonly sftp: SftpClient,
    private readonly known: KnownEntries,
    private readonly warn: (text: string) => void,
  ) {}

  /** Copies the content of a directory, or one file. @param directory Exists, and has no link in its path. */
  copy(path: string, directory: string): Promise<void> {
    return this.attempt(path, async () => {
      const attributes = await this.sftp.stat(path);
      if (isDirectory(attributes)) return this.content(path, directory, 0);
      this.git.enter(directory);
      await this.entry(posix.dirname(path), directory, 0, { name: posix.basename(path), attributes });
    });
  }

  /** Replaces one file of the client. */
  copyFile(path: string, local: string): Promise<void> {
    return this.attempt(path, async () => this.file(path, local, await this.sftp.stat(path)));
  }

  /** @param depth Of the directory below the target. */
  private async content(path: string, directory: string, depth: number): Promise<void> {
    this.git.enter(directory);
    const entries = await this.sftp.readDir(path);
    const copy = (entry: DirectoryEntry): Promise<void> =>
      this.attempt(`${path}/${entry.name}`, () => this.entry(path, directory, depth, entry));
    await inParallel(
      entries.filter(({ attributes }) => !isDirectory(attributes)),
      copy,
    );
    for (const entry of entries.filter(({ attributes }) => isDirectory(attributes))) await copy(entry);
  }

  private async entry(parent: string, directory: string, depth: number, { name, attributes }: DirectoryEntry): Promise<void> {
    if (UNSAFE_NAME.test(name)) throw new Error('invalid file name');
    const path = posix.join(parent, name);
    if (this.known.mounts.has(path)) return;
    const local = join(directory, name);
    if (isSymlink(attributes)) return this.link(path, local, depth);
    if (!isDirectory(attributes)) return this.file(path, local, attributes);
    await makeRealDirectory(local, permissionsOf(attributes.mode ?? 0) | 0o700);
    await this.content(path, local, depth + 1);
  }

  private async file(path: string, local: string, attributes: FileAttributes): Promise<void> {
    if (!isRegular(attributes)) return this.warn(`Left out ${JSON.stringify(path)}: it is not a file, a directory or a link`);
    if (await this.isAsSent(path, attributes)) return;
    if (!this.git.allows(local, 'file')) return this.warn(leftOutForGit(path));
    await replace(local, async (fresh) => {
      await pipeline(this.sftp.createReadStream(path), createWriteStream(fresh, { flags: 'wx', mode: 0o600 }));
      await chmod(fresh, permissionsOf(attributes.mode ?? 0));
      if (attributes.modified !== undefined) await utimes(fresh, attributes.modified, attributes.modified);
    });
  }

  /** The client may still write to such a file, as to the log of this run. */
  private async isAsSent(path: string, attributes: FileAttributes): Promise<boolean> {
    const sent = this.known.sent.get(path);
    if (sent?.stamp !== stampOf(attributes)) return false;
    if (sent.digest === undefined) return true;
    const hash = createHash('sha256');
    for await (const chunk of this.sftp.createReadStream(path)) hash.update(chunk as Buffer);
    return hash.digest('hex') === sent.digest;
  }

  private async link(path: string, local: string, depth: number): Promise<void> {
    const target = await this.sftp.readLink(path);
    if (this.known.sent.get(path)?.stamp === target) return;
    if (!this.git.allows(local, 'link')) return this.warn(leftOutForGit(path));
    if (!staysInside(target, depth)) return this.warn(`Left out ${JSON.stringify(path)}: it is a link that leads out of the directory`);
    await replace(local, (fresh) => symlink(target, fresh));
  }

  private async attempt(path: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.failures.push(`${JSON.stringify(path)}: ${JSON.stringify(messageOf(error)).slice(1, -1)}`);
    }
  }
}

const leftOutForGit = (path: string): string => `Left out ${JSON.stringify(path)}: it could make git run a program on this computer`;

/** A later run, or any other program of the client, would follow the link. `..` after a name may follow a different link first. */
function staysInside(target: string, depth: number): boolean {
  const names = target.split('/').filter((name) => name !== '' && name !== '.');
  const ups = names.filter((name) => name === '..').length;
  return !target.startsWith('/') && ups <= depth && names.slice(ups).every((name) => !UNSAFE_NAME.test(name));
}

async function makeRealDirectory(local: string, mode: number): Promise<void> {
  const present = await lstat(local).catch((error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? undefined : Promise.reject(error)));
  if (present?.isDirectory()) return;
  if (present?.isSymbolicLink()) await unlink(local);
  await mkdir(local, { mode });
}

/** Makes an entry under a new name, and then gives it the name `local`. */
export async function replace(local: string, make: (fresh: string) => Promise<void>): Promise<void> {
  const fresh = join(dirname(local), `.incus-${randomBytes(8).toString('hex')}`);
  try {
    await make(fresh);
    await rename(fresh, local);
  } catch (error) {
    await rm(fresh, { force: true });
    throw error;
  }
}
