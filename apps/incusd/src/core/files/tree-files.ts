import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { Fault, notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isMissing, SftpClient, SftpError, type OpenFile, writeFlags } from '@incus/client/sftp-client.js';
import { type FileAttributes, isDirectory, isRegular, isSymlink, SftpStatus } from '@incus/client/sftp-packets.js';
import { readAll } from '../http/body.js';
import type { FileTree } from './file-tree.js';
import { LISTING_BYTES_MAX, emptyDirectory, treeRoot } from './remove-tree.js';
import { replaceFile } from './replace-file.js';

export interface FileFacts {
  readonly type: 'file' | 'directory' | 'symlink';
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
}

/** Bytes of a file, the last one included. */
export interface Part {
  readonly first: number;
  readonly last: number;
}

export type FileRead =
  | { readonly kind: 'content'; readonly facts: FileFacts; readonly content: Readable | Buffer; readonly part: Part }
  | { readonly kind: 'directory'; readonly facts: FileFacts; readonly names: string[] };

/** What a new file or directory gets. Undefined: left as the guest makes it. */
export interface Ownership {
  readonly uid: number | undefined;
  readonly gid: number | undefined;
  readonly mode: number | undefined;
}

/** Without a umask on the other side, somebody has to say it. */
const DIRECTORY_MODE = 0o755;
const FILE_MODE = 0o644;
/** The native helper and the agent of a VM take more than the 32 KiB of the protocol. */
const CHUNK_BYTES = 128 * 1024;

/** What the API does with the files of a tree. Everything goes through the tree's confined server: the daemon opens no path of it. */
export class TreeFiles {
  constructor(private readonly tree: FileTree) {}

  /** @param choose Which part of so many bytes is wanted. */
  async read(path: string, choose: (sizeBytes: number, facts: FileFacts) => Part): Promise<FileRead> {
    const client = await this.open();
    try {
      const facts = factsOf(await client.lstat(path));
      const found = await this.readAs(client, path, facts, choose);
      // Who stops reading in the middle leaves answers on the way.
      if (found.kind === 'content' && !Buffer.isBuffer(found.content))
        found.content.once('close', () => ((found.content as Readable).readableEnded ? this.done(client) : client.close()));
      else this.done(client);
      this.tree.announce('retrieved', path);
      return found;
    } catch (error) {
      client.close();
      throw faultOf(error);
    }
  }

  private done(client: SftpClient): void {
    if (this.tree.kept === undefined) client.close();
    else this.tree.kept.give(client);
  }

  private async readAs(
    client: SftpClient,
    path: string,
    facts: FileFacts,
    choose: (sizeBytes: number, facts: FileFacts) => Part,
  ): Promise<FileRead> {
    switch (facts.type) {
      case 'directory': {
        const names = (await client.readDir(path, LISTING_BYTES_MAX)).map((entry) => entry.name);
        return { kind: 'directory', facts, names: names.sort() };
      }
      case 'symlink': {
        const target = Buffer.from(await resolveLink(client, path));
        const part = choose(target.length, facts);
        return { kind: 'content', facts, content: target.subarray(part.first, part.last + 1), part };
      }
      case 'file': {
        // Of the size seen before: a file that grows meanwhile is sent as it was announced.
        const part = choose(facts.sizeBytes, facts);
        const content = await client.openReadStream(path, part.first);
        return { kind: 'content', facts, content: atMost(content, part.last - part.first + 1), part };
      }
      default:
        return facts.type satisfies never;
    }
  }

  facts(path: string): Promise<FileFacts> {
    return this.use(async (client) => factsOf(await client.lstat(path)));
  }

  /** Mode and owner are for new files only: an existing one keeps its own. */
  async writeFile(path: string, content: AsyncIterable<Uint8Array>, options: Ownership & { readonly append: boolean }): Promise<void> {
    await this.change(async (client) => {
      const existed = (await statIfThere(client, path)) !== undefined;
      // Appending to what is not there is an error in Incus, not a creation.
      if (options.append && !existed) throw notFound('Not Found');
      const mode = options.mode ?? FILE_MODE;
      const file = await named('open', path, client.open(path, writeFlags(options.append), { mode }));
      await named('open', path, pipeline(content, file.writer()));
      // An agent in a virtual machine does not look at the mode before. The path may be a user's link by now.
      if (!existed) await own(file, { ...options, mode }, () => client.remove(path));
      await named('open', path, file.close());
    });
    this.tree.announce('pushed', path);
  }

  /** As {@link writeFile}, but the file is whole at every moment: the old one or the new one. */
  async replaceFile(path: string, content: AsyncIterable<Uint8Array>, options: Ownership): Promise<void> {
    await this.change((client) => {
      const ownNew = (file: OpenFile): Promise<void> => own(file, { ...options, mode: options.mode ?? FILE_MODE });
      return named('replace', path, replaceFile(client, path, content, ownNew));
    });
    this.tree.announce('pushed', path);
  }

  async makeSymlink(path: string, body: AsyncIterable<Buffer>): Promise<void> {
    const target = (await readAll(body)).toString('utf8');
    await this.change(async (client) => {
      const current = await client.readLink(path).catch(() => undefined);
      if (current === target) return;
      await named(`symlink ${target}`, path, client.symlink(target, path));
      this.tree.announce('pushed', path);
    });
  }

  async makeDirectory(path: string, options: Ownership): Promise<void> {
    await this.change(async (client) => {
      if ((await statIfThere(client, path)) !== undefined) return;
      await named('mkdir', path, client.mkdir(path, { mode: options.mode ?? DIRECTORY_MODE }));
      await own({ setStat: (wanted) => client.setStat(path, wanted) }, { ...options, mode: options.mode ?? DIRECTORY_MODE }, () =>
        client.rmdir(path),
      );
      this.tree.announce('pushed', path);
    });
  }

  async remove(path: string): Promise<void> {
    await this.change(async (client) => {
      const facts = await client.lstat(path);
      await named('remove', path, isDirectory(facts) ? client.rmdir(path) : client.remove(path));
    });
    this.tree.announce('deleted', path);
  }

  /** Deletes a directory with everything in it, or a file. */
  async removeTree(given: string, signal: AbortSignal): Promise<void> {
    const path = treeRoot(given);
    await this.change(async (client) => {
      if (isDirectory(await client.lstat(path))) await named('remove', path, emptyDirectory(client, path, signal));
    });
    await this.remove(path);
  }

  private change<T>(work: (client: SftpClient) => Promise<T>): Promise<T> {
    if (this.tree.isReadOnly) throw new Fault('forbidden', 'Files in snapshots cannot be changed');
    return this.use(work);
  }

  private async use<T>(work: (client: SftpClient) => Promise<T>): Promise<T> {
    const client = await this.open();
    try {
      const result = await work(client);
      this.done(client);
      return result;
    } catch (error) {
      client.close();
      throw faultOf(error);
    }
  }

  private async open(): Promise<SftpClient> {
    const kept = this.tree.kept?.take();
    // Its server may be gone, and what is asked of it cannot always be asked twice.
    if (
      kept !== undefined &&
      (await kept.realPath('/').then(
        () => true,
        () => false,
      ))
    )
      return kept;
    kept?.close();
    const connect = async (): Promise<SftpClient> => SftpClient.over(await this.tree.connect(), undefined, CHUNK_BYTES);
    try {
      return await connect().catch((error: unknown) => (this.tree.mayLoseServer ? connect() : Promise.reject(error)));
    } catch (error) {
      throw faultOf(error);
    }
  }
}

const atMost = (content: Readable, bytes: number): Readable =>
  Readable.from(
    (async function* (): AsyncGenerator<Buffer> {
      let left = bytes;
      for await (const chunk of content as AsyncIterable<Buffer>) {
        if (left > 0) yield chunk.length > left ? chunk.subarray(0, left) : chunk;
        left -= chunk.length;
        if (left <= 0) return;
      }
    })(),
    { objectMode: false },
  );

/** A refusal of the guest's without a code of its own is told with what was attempted, in the contract's words. */
async function named<T>(attempted: string, path: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (!(error instanceof SftpError) || error.code !== SftpStatus.Failure) throw error;
    throw new SftpError(error.code, `sftp: ${quote(`${attempted} ${path}: ${error.detail}`)} (SSH_FX_FAILURE)`);
  }
}

const statIfThere = (client: SftpClient, path: string): Promise<FileAttributes | undefined> =>
  client.stat(path).catch((error: unknown) => {
    if (isMissing(error)) return undefined;
    throw error;
  });

/** The final target as an absolute path inside the instance. */
async function resolveLink(client: SftpClient, path: string): Promise<string> {
  const target = await client.readLink(path);
  return client.realPath(target.startsWith('/') ? target : posix.join(posix.dirname(path), target));
}

function factsOf(attributes: FileAttributes): FileFacts {
  const type = isDirectory(attributes) ? 'directory' : isSymlink(attributes) ? 'symlink' : 'file';
  if (type === 'file' && !isRegular(attributes)) throw new Fault('internal', 'Bad file type: other');
  const { uid = 0, gid = 0, mode = 0, size = 0, modified = 0 } = attributes;
  return { type, uid, gid, mode, sizeBytes: size, modifiedMs: modified * 1000 };
}

const ownerOf = ({ uid, gid, mode }: Ownership): { uid?: number; gid?: number; mode?: number } => ({
  ...(uid === undefined && gid === undefined ? {} : { uid: uid ?? 0, gid: gid ?? 0 }),
  ...(mode === undefined ? {} : { mode }),
});

/** Gives a new file its owner and mode. If the owner is impossible, the file is removed: a second try would find it, and leave it to root. */
async function own(file: Pick<OpenFile, 'setStat'>, wanted: Ownership, remove?: () => Promise<void>): Promise<void> {
  try {
    await file.setStat(ownerOf(wanted));
  } catch (error) {
    if (!(error instanceof SftpError) || !error.isUnmappedOwner) throw error;
    await remove?.();
    throw new Fault('invalid', `The owner ${wanted.uid ?? 0}:${wanted.gid ?? 0} is outside the ID map of the instance`);
  }
}

/** The guest's refusals in HTTP's words, as Incus translates them. */
function faultOf(error: unknown): unknown {
  const code = (error as NodeJS.ErrnoException | null)?.code;
  if (code === 'EPIPE' || code === 'ECONNRESET')
    return new Fault(
      'internal',
      'Failed to access files: the instance was stopped or started during the access; try again',
      {},
      { cause: error },
    );
  if (!(error instanceof SftpError)) return error;
  if (isMissing(error)) return new Fault('not-found', 'Not Found', {}, { cause: error });
  if (error.code === SftpStatus.PermissionDenied) return new Fault('forbidden', 'Forbidden', {}, { cause: error });
  return new Fault('internal', error.detail, {}, { cause: error });
}
