import type { Writable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { invalid, messageOf } from '@incus/base/fault.js';
import { findProgram } from '../../host/programs/find-program.js';
import { NOBODY } from '../../host/programs/confinement.js';
import { chmod, chown, stat } from '../../host/lanes/files.js';
import { CHUNK_BYTES, type PackedFile, readPacked, startOnPacked } from './arriving-file.js';
import { detectPacking, isLzo, knownPacking, readMagic } from './compression.js';
import { corrupt } from './corrupt-archive.js';

/** An image file as an uncompressed tar stream. */
export interface ArchiveStream {
  readonly tar: AsyncIterable<Buffer>;
  /** Bytes of the packed file taken so far; 0 while that is unknown (squashfs). */
  packedBytesRead(): number;
  /**
   * After the last byte was read: whether the unpacking program was content, too.
   * @throws Fault `invalid` with what it said
   */
  finish(): Promise<void>;
  /** Ends everything at once. Safe to repeat, and after {@link finish}. */
  close(): void;
}

const SAID_BYTES_MAX = 2000;
const PADDING_BYTES_MAX = 64 * 1024 * 1024;
/**
 * squashfs needs random access, so the program reopens its standard input; the option keeps the root's own attributes.
 * Sockets, which no tar archive can hold, are left out: nobody listens on those of an image.
 */
const SQUASHFS_READER = ['sqfs2tar', '--root-becomes', '.', '/proc/self/fd/0'] as const;

/** @throws Fault `invalid` for a format that holds no files; `internal` when the program for it is missing */
export async function openArchive(file: string, rest?: PackedFile['rest']): Promise<ArchiveStream> {
  const packing = await detectPacking(file);
  if (packing.content === 'disk') throw invalid(`Unsupported image format: ${packing.extension}`);
  if (packing.content === 'squashfs') {
    await letNobodyRead(file);
    return throughProgram(SQUASHFS_READER, { file });
  }
  if (packing.decompressor === undefined) return plainTar({ file, rest });
  // Takes a quarter of the time of others, but need not be installed.
  if (packing.extension === '.tar.gz') return throughIgzip({ file, rest });
  return throughProgram(packing.decompressor, { file, rest });
}

const LZOP = ['lzop', '-dc'] as const;

/** The command that turns a file on its standard input into what {@link openContent} gives. Undefined: it is not compressed. */
export async function decompressorOf(file: string): Promise<readonly string[] | undefined> {
  const head = await readMagic(file);
  if (isLzo(head)) return LZOP;
  const packing = knownPacking(head);
  return packing?.extension === '.tar.gz' && (await findProgram('igzip')) !== undefined ? ['igzip', '-dc'] : packing?.decompressor;
}

/** As {@link openArchive}, for a file with any content: decompressed if it is compressed, also with lzo. */
export async function openContent(file: string, rest?: PackedFile['rest']): Promise<ArchiveStream> {
  const head = await readMagic(file);
  if (isLzo(head)) return throughProgram(LZOP, { file, rest });
  return knownPacking(head)?.decompressor === undefined ? plainTar({ file, rest }) : openArchive(file, rest);
}

/** A program that reopens a file needs permission to read it. The parent directories keep other users out. */
export async function letNobodyRead(file: string): Promise<void> {
  if (process.getuid?.() !== 0) return;
  await chown(file, 0, NOBODY);
  await chmod(file, 0o640);
}

async function throughIgzip(file: PackedFile): Promise<ArchiveStream> {
  try {
    return await throughProgram(['igzip', '-dc'], file);
  } catch (error) {
    // A missing program gives EACCES when the PATH has a directory that nobody but root may search.
    const { code = '' } = ((error as Error).cause ?? {}) as NodeJS.ErrnoException;
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes(code)) return gunzipped(file);
    throw error;
  }
}

function plainTar(file: PackedFile): ArchiveStream {
  const { chunks, bytesRead, close } = readPacked(file);
  return { tar: chunks, packedBytesRead: bytesRead, finish: () => Promise.resolve(), close };
}

/** Unpacked by a thread of this process, which is faster than gzip itself. */
export function gunzipped(file: PackedFile): ArchiveStream {
  const source = readPacked(file);
  const gunzip = createGunzip({ chunkSize: CHUNK_BYTES });
  // The reader of the output gets the failure.
  pipeline(source.chunks, gunzip).catch(() => undefined);
  const tar = judged(gunzip);
  return {
    tar,
    packedBytesRead: source.bytesRead,
    finish: () => drain(tar),
    close: () => {
      source.close();
      gunzip.destroy();
    },
  };
}

async function* judged(gunzip: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  try {
    yield* gunzip;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw code?.startsWith('Z_') === true ? corrupt(`${messageOf(error)}`) : error;
  }
}

async function throughProgram(argv: readonly [string, ...string[]], packed: PackedFile): Promise<ArchiveStream> {
  const { size } = await stat(packed.file);
  const program = await startOnPacked(argv, packed);
  let said = '';
  program.stderr.on('data', (chunk: Buffer) => {
    if (said.length < SAID_BYTES_MAX) said += chunk.toString('utf8');
  });
  let isFinished = false;
  return {
    tar: program.stdout,
    packedBytesRead: () => Math.max(isFinished ? size : 0, program.bytesRead()),
    finish: async () => {
      await drain(program.stdout);
      const status = await program.exited;
      if (status !== 0) throw corrupt(`${said.trim().slice(0, SAID_BYTES_MAX) || `exit status ${status}`}`);
      isFinished = true;
    },
    close: () => {
      program.kill('SIGKILL');
      program.stdout.destroy();
    },
  };
}

/** Archives are padded with zeros, usually to 10 KiB. The program exits only after they have been read. */
async function drain(stream: AsyncIterable<Buffer>): Promise<void> {
  let left = PADDING_BYTES_MAX;
  for await (const chunk of stream) {
    left -= chunk.length;
    if (left < 0) throw corrupt('it does not end');
  }
}

/** Writes many pieces with one system call and with back-pressure. They are not copied, so they must not change. */
export class GatheringWriter {
  private pieces: Buffer[] = [];
  private bytes = 0;

  constructor(private readonly stream: Writable) {}

  /** @throws Error when the reader is gone */
  async write(piece: Buffer): Promise<void> {
    this.pieces.push(piece);
    this.bytes += piece.length;
    if (this.bytes >= CHUNK_BYTES) await this.flush();
  }

  /** Writes what is left and closes the stream. @throws Error when the reader is gone */
  async end(): Promise<void> {
    await this.flush();
    this.stream.end();
  }

  private async flush(): Promise<void> {
    const { pieces } = this;
    this.pieces = [];
    this.bytes = 0;
    await writeTo(this.stream, pieces);
  }
}

/** Writes with back-pressure. @throws Error when the reader is gone */
export async function writeTo(stream: Writable, pieces: readonly Buffer[]): Promise<void> {
  const filled = pieces.filter(({ length }) => length > 0);
  if (filled.length === 0) return;
  if (stream.destroyed) throw new Error('The reader is gone');
  stream.cork();
  for (const piece of filled) stream.write(piece);
  stream.uncork();
  if (!stream.writableNeedDrain && !stream.destroyed) return;
  await new Promise<void>((resolve, reject) => {
    const settle = (failure?: Error): void => {
      stream.removeListener('drain', drained);
      stream.removeListener('close', closed);
      if (failure === undefined) resolve();
      else reject(failure);
    };
    const drained = (): void => settle();
    const closed = (): void => settle(new Error('The reader is gone'));
    stream.once('drain', drained);
    stream.once('close', closed);
  });
}
