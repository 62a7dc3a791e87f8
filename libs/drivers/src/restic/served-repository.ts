/**
 * A repository with one snapshot that is made up while restic reads it, over restic's REST protocol on a Unix socket. `restic copy` takes
 * from it only the blobs that the real repository lacks. So we decide what is read, and restic does all writing, locking and encryption.
 */
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { setImmediate as breathe } from 'node:timers/promises';
import { open } from '../host/lanes/files.js';
import { SEAL_BYTES, ThrowawayKey } from './restic-sealing.js';

type Chunks = AsyncIterable<Buffer> | Iterable<Buffer>;

export interface ServedBlob {
  /** SHA-256 of the content. */
  readonly id: string;
  readonly length: number;
  content(): Chunks;
}

/** restic reads all blobs between two that it needs from a pack. */
export interface ServedPack {
  readonly type: 'data' | 'tree';
  /** The same each time. */
  blobs(): readonly ServedBlob[];
}

interface ServedFile {
  readonly size: number;
  /** Bytes from `start` to before `end`. */
  read(start: number, end: number): Chunks;
}

const SOCKET = 'socket';
/** For a restic whose working directory has the socket, because the whole path may be too long for one. */
export const SERVED_URL = `rest:http+unix:///proc/self/cwd/${SOCKET}:/`;
const LIST_TYPE = 'application/vnd.x.restic.rest.v2';
/** Any irreducible polynomial: nothing is chunked with it. */
const CHUNKER = '25b468838dcb75';
const PACKS_PER_INDEX = 16;

export class ServedRepository {
  readonly id = randomBytes(32).toString('hex');
  readonly password = randomBytes(16).toString('hex');
  private readonly key = new ThrowawayKey();
  /** By `TYPE/NAME`. */
  private readonly files = new Map<string, ServedFile>();

  /** @param snapshot The fields of restic's snapshot file. */
  static async of(packs: readonly ServedPack[], snapshot: object): Promise<ServedRepository> {
    const repository = new ServedRepository();
    const { id, key, password, files } = repository;
    files.set('config', fileOf(await repository.sealed({ version: 1, id, chunker_polynomial: CHUNKER })));
    await repository.add('keys', () => Promise.resolve(key.keyFile(password)), { isKept: true });
    await repository.add('snapshots', () => repository.sealed(snapshot), { isKept: true });
    // restic does not compare a pack with its name.
    const named = packs.map((pack, index) => ({ pack, name: sha256(Buffer.from(`${id}${index}`)) }));
    for (const { pack, name } of named) files.set(`data/${name}`, repository.packFile(pack));
    for (let first = 0; first < named.length; first += PACKS_PER_INDEX) {
      const indexed = named.slice(first, first + PACKS_PER_INDEX);
      const index = () => repository.sealed({ packs: indexed.map(({ pack, name }) => ({ id: name, blobs: entriesOf(pack) })) });
      await repository.add('index', index, { isKept: false });
      await breathe();
    }
    return repository;
  }

  /** @param onError For a blob that cannot be read. restic would ask for it again. @returns what ends the server */
  async listen(folder: string, onError: (error: unknown) => void): Promise<() => Promise<void>> {
    const server = createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, (request, response) => {
      // restic hangs up when it has enough, or is stopped.
      this.answer(request, response, onError).catch(() => response.destroy());
    });
    const directory = await open(folder, 'r');
    const end = async (): Promise<void> => {
      server.close();
      server.closeAllConnections();
      await directory.close();
    };
    try {
      await once(server.listen(`${directory.path}/${SOCKET}`), 'listening');
    } catch (error) {
      await end();
      throw error;
    }
    return end;
  }

  private async answer(request: IncomingMessage, response: ServerResponse, onError: (error: unknown) => void): Promise<void> {
    const path = (request.url ?? '').slice(1);
    if (path.endsWith('/')) {
      const listed = [...this.files].filter(([name]) => name.startsWith(path));
      const entries = listed.map(([name, { size }]) => ({ name: name.slice(path.length), size }));
      return void response.writeHead(200, { 'content-type': LIST_TYPE }).end(JSON.stringify(entries));
    }
    if (path.startsWith('locks/') && (request.method === 'POST' || request.method === 'DELETE')) {
      if (request.method === 'POST') this.files.set(path, fileOf(await buffer(request)));
      else this.files.delete(path);
      return void response.end();
    }
    const file = this.files.get(path);
    if (file === undefined) return void response.writeHead(404).end();
    const [, first = '0', last = ''] = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range ?? '') ?? [];
    const [start, end] = [Number(first), last === '' ? file.size : Math.min(Number(last) + 1, file.size)];
    response.writeHead(end - start === file.size ? 200 : 206, { 'content-length': end - start });
    if (request.method === 'HEAD') return void response.end();
    const chunks = async function* (): AsyncGenerator<Buffer> {
      try {
        for await (const chunk of file.read(start, end)) yield chunk;
      } catch (error) {
        if (!response.destroyed) onError(error);
        throw error;
      }
    };
    await pipeline(chunks, response);
  }

  private sealed(document: object): Promise<Buffer> {
    return buffer(this.key.seal([Buffer.from(JSON.stringify(document))]));
  }

  /** Adds a file that is named by its hash. One that is not kept in memory is made again when restic asks for it. */
  private async add(type: string, make: () => Promise<Buffer>, { isKept }: { readonly isKept: boolean }): Promise<void> {
    const content = await make();
    this.files.set(`${type}/${sha256(content)}`, isKept ? fileOf(content) : madeAgain(content.length, make));
  }

  private packFile(pack: ServedPack): ServedFile {
    const { key } = this;
    return {
      get size() {
        return pack.blobs().reduce((sum, { length }) => sum + length + SEAL_BYTES, 0);
      },
      async *read(start, end) {
        let at = 0;
        for (const blob of pack.blobs()) {
          if (at >= end) return;
          if (at + blob.length + SEAL_BYTES <= start) at += blob.length + SEAL_BYTES;
          else
            for await (const chunk of key.seal(blob.content())) {
              const part = chunk.subarray(Math.max(0, start - at), Math.max(0, end - at));
              at += chunk.length;
              if (part.length > 0) yield part;
            }
        }
      },
    };
  }
}

export const sha256 = (content: Buffer): string => createHash('sha256').update(content).digest('hex');

const fileOf = (content: Buffer): ServedFile => ({ size: content.length, read: (start, end) => [content.subarray(start, end)] });

const madeAgain = (size: number, make: () => Promise<Buffer>): ServedFile => ({
  size,
  async *read(start, end) {
    yield (await make()).subarray(start, end);
  },
});

function entriesOf(pack: ServedPack): object[] {
  let end = 0;
  return pack.blobs().map(({ id, length }) => {
    const offset = end;
    end += length + SEAL_BYTES;
    return { id, type: pack.type, offset, length: end - offset };
  });
}
