import { createHash } from 'node:crypto';
import { createReadStream, type Stats } from 'node:fs';
import { lstat, readdir, readlink, stat } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import { isMissing, type SftpClient } from '../sftp-client.js';
import { isDirectory } from '../sftp-packets.js';
import { inParallel, type KnownEntries, permissionsOf, stampOf } from './tree-copy.js';

/** SFTP has whole seconds, so a job could change a newer file without a change of its time. */
const SETTLED_MS = 2_000;

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** Copies files of the client into an instance. Links stay links, and times are kept. */
export class TreePush {
  constructor(
    private readonly sftp: SftpClient,
    private readonly owner: Owner,
    private readonly known: KnownEntries,
    private readonly warn: (text: string) => void,
  ) {}

  /** @param local A directory or a file. */
  async copy(local: string, path: string): Promise<void> {
    await named(local, this.makeDirectory(posix.dirname(path)));
    const stats = await stat(local);
    await (stats.isDirectory() ? this.directory(local, path, stats) : named(local, this.file(local, path, stats)));
  }

  /** @returns False if it exists. */
  private async makeDirectory(path: string): Promise<boolean> {
    try {
      if (isDirectory(await this.sftp.stat(path))) return false;
      throw new Error(`${path} is not a directory`);
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
    await this.makeDirectory(posix.dirname(path));
    await this.sftp.mkdir(path);
    await this.sftp.setStat(path, { ...this.owner, mode: 0o755 });
    return true;
  }

  private async directory(local: string, path: string, stats: Stats): Promise<void> {
    // A directory of the image, such as /tmp, keeps its owner and mode.
    if (await named(local, this.makeDirectory(path))) await this.sftp.setStat(path, { mode: modeOf(stats) });
    const entries = await readdir(local, { withFileTypes: true });
    const copy = (name: string): Promise<void> => this.entry(join(local, name), posix.join(path, name));
    await inParallel(
      entries.filter((entry) => !entry.isDirectory()),
      ({ name }) => copy(name),
    );
    for (const { name } of entries.filter((entry) => entry.isDirectory())) await copy(name);
  }

  private async entry(local: string, path: string): Promise<void> {
    if (this.known.mounts.has(path)) return;
    const stats = await lstat(local);
    if (stats.isDirectory()) await this.directory(local, path, stats);
    else if (stats.isFile()) await named(local, this.file(local, path, stats));
    else if (stats.isSymbolicLink()) await named(local, this.link(local, path));
    else this.warn(`Left out ${JSON.stringify(local)}: it is not a file, a directory or a link`);
  }

  private async file(local: string, path: string, stats: Stats): Promise<void> {
    const hash = Date.now() - stats.mtimeMs > SETTLED_MS ? undefined : createHash('sha256');
    const content = createReadStream(local);
    const copied = pipeline(content, this.sftp.createWriteStream(path));
    if (hash !== undefined) content.on('data', (chunk) => hash.update(chunk));
    await copied;
    const modified = Math.max(0, Math.floor(stats.mtimeMs / 1000));
    const mode = modeOf(stats);
    await this.sftp.setStat(path, { ...this.owner, mode, modified, accessed: modified });
    // A log may have grown since `stats`.
    this.known.sent.set(path, { stamp: stampOf({ size: content.bytesRead, modified, mode }), digest: hash?.digest('hex') });
  }

  private async link(local: string, path: string): Promise<void> {
    const target = await readlink(local);
    await this.sftp.remove(path).catch((error: unknown) => (isMissing(error) ? undefined : Promise.reject(error)));
    await this.sftp.symlink(target, path);
    this.known.sent.set(path, { stamp: target });
  }
}

/** Windows has no such permissions. */
const modeOf = (stats: Stats): number => (process.platform === 'win32' ? 0o755 : permissionsOf(stats.mode));

const named = <T>(local: string, work: Promise<T>): Promise<T> =>
  work.catch((cause: unknown) => {
    throw new Error(`Cannot copy ${JSON.stringify(local)} into the instance: ${messageOf(cause)}`, { cause });
  });
