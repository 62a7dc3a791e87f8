import { randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { chmod, lstat, mkdir, rename, rm, symlink, unlink } from 'node:fs/promises';
import { dirname, join, posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import type { DirectoryEntry, SftpClient } from '../sftp-client.js';
import { type FileAttributes, isDirectory, isRegular, isSymlink } from '../sftp-packets.js';
import { inParallel, permissionsOf, type SentEntries, stampOf } from './tree-copy.js';

/** Windows also has `\`, drives and streams, drops a final dot or space, and reserves names for devices. */
const UNSAFE_NAME = process.platform === 'win32' ? /[/\\:\0]|[. ]$|^$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)/i : /[/\0]|^\.{0,2}$/;

/**
 * Copies the files of an untrusted instance to the client. Nothing is written through a link: a file is made under a new name and
 * renamed, and a directory is entered only if it is a real one. No directory is ever replaced, so that check stays true.
 */
export class TreePull {
  /** One for each entry that was not copied. The others still are. */
  readonly failures: string[] = [];

  constructor(
    private readonly sftp: SftpClient,
    private readonly sent: SentEntries,
    private readonly warn: (text: string) => void,
  ) {}

  /** Copies the content of a directory, or one file. @param directory Exists, and has no link in its path. */
  copy(path: string, directory: string): Promise<void> {
    return this.attempt(path, async () => {
      const attributes = await this.sftp.stat(path);
      if (isDirectory(attributes)) await this.content(path, directory);
      else await this.entry(posix.dirname(path), directory, { name: posix.basename(path), attributes });
    });
  }

  /** Replaces one file of the client. */
  copyFile(path: string, local: string): Promise<void> {
    return this.attempt(path, async () => this.file(path, local, await this.sftp.stat(path)));
  }

  private async content(path: string, directory: string): Promise<void> {
    const entries = await this.sftp.readDir(path);
    const copy = (entry: DirectoryEntry): Promise<void> => this.attempt(`${path}/${entry.name}`, () => this.entry(path, directory, entry));
    await inParallel(
      entries.filter(({ attributes }) => !isDirectory(attributes)),
      copy,
    );
    for (const entry of entries.filter(({ attributes }) => isDirectory(attributes))) await copy(entry);
  }

  private async entry(parent: string, directory: string, { name, attributes }: DirectoryEntry): Promise<void> {
    if (UNSAFE_NAME.test(name)) throw new Error('invalid file name');
    const path = posix.join(parent, name);
    const local = join(directory, name);
    if (isSymlink(attributes)) return this.link(path, local);
    if (!isDirectory(attributes)) return this.file(path, local, attributes);
    await makeRealDirectory(local, permissionsOf(attributes.mode ?? 0) | 0o700);
    await this.content(path, local);
  }

  private async file(path: string, local: string, attributes: FileAttributes): Promise<void> {
    if (!isRegular(attributes)) return this.warn(`Left out ${JSON.stringify(path)}: it is not a file, a directory or a link`);
    if (this.sent.get(path) === stampOf(attributes)) return;
    await replace(local, async (fresh) => {
      await pipeline(this.sftp.createReadStream(path), createWriteStream(fresh, { flags: 'wx', mode: 0o600 }));
      await chmod(fresh, permissionsOf(attributes.mode ?? 0));
    });
  }

  private async link(path: string, local: string): Promise<void> {
    const target = await this.sftp.readLink(path);
    if (this.sent.get(path) !== target) await replace(local, (fresh) => symlink(target, fresh));
  }

  private async attempt(path: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.failures.push(`${JSON.stringify(path)}: ${JSON.stringify(messageOf(error)).slice(1, -1)}`);
    }
  }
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
