/** A file whose beginning is stored, while a client may still be sending the rest. */
import { pipeline } from 'node:stream/promises';
import { type ReaderOptions, type RunningProcess, startReader } from '../../host/programs/process.js';
import { createReadStream } from '../../host/lanes/streams.js';
import { readFile } from '../../host/lanes/files.js';

export interface PackedFile {
  readonly file: string;
  /** What follows the stored bytes. It can be read once. Undefined: the file is whole. */
  readonly rest?: AsyncIterable<Buffer> | undefined;
}

export interface ArrivingFile extends PackedFile {
  /** With the rest. Undefined: the client does not know it. */
  readonly bytes: number | undefined;
  /** Stores the rest, for a reader that needs several passes. */
  complete(): Promise<void>;
}

/** Read, unpacked and written at once: trips between threads and programs cost more than small pieces save. */
export const CHUNK_BYTES = 256 * 1024;
/** How far a program is gets asked at most this often. */
const POSITION_INTERVAL_MS = 100;

export interface PackedChunks {
  readonly chunks: AsyncIterable<Buffer>;
  readonly bytesRead: () => number;
  readonly close: () => void;
}

export function readPacked({ file, rest }: PackedFile): PackedChunks {
  const stored = createReadStream(file, { highWaterMark: CHUNK_BYTES });
  if (rest === undefined) return { chunks: stored, bytesRead: () => stored.bytesRead, close: () => void stored.destroy() };
  let bytes = 0;
  async function* chunks(parts: readonly AsyncIterable<Buffer>[]): AsyncGenerator<Buffer> {
    for (const part of parts)
      for await (const chunk of part) {
        bytes += chunk.length;
        yield chunk;
      }
  }
  return { chunks: chunks([stored, rest]), bytesRead: () => bytes, close: () => void stored.destroy() };
}

export interface PackedReader extends Omit<RunningProcess, 'stdin'> {
  /** Of the file. */
  readonly bytesRead: () => number;
}

/** As {@link startReader}. `exited` rejects if the file could not be read, because the program took that for its end. */
export async function startOnPacked(
  argv: readonly [string, ...string[]],
  packed: PackedFile,
  options?: ReaderOptions,
): Promise<PackedReader> {
  const { stdin, ...program } = await startReader(argv, packed.rest === undefined ? packed.file : undefined, options);
  if (stdin === undefined) return { ...program, bytesRead: inputPosition(program.pid) };
  const { chunks, bytesRead, close } = readPacked(packed);
  let failure: { readonly error: unknown } | undefined;
  async function* watched(): AsyncGenerator<Buffer> {
    try {
      yield* chunks;
    } catch (error) {
      if (!stdin?.destroyed) failure = { error };
    }
  }
  // A program that stops reading reports its own reason.
  pipeline(watched(), stdin).then(close, close);
  const exited = program.exited.then((status) => {
    if (failure !== undefined) throw failure.error;
    return status;
  });
  exited.catch(() => undefined);
  return { ...program, exited, bytesRead };
}

/** How far a program had read its standard input when it was last asked, in bytes. */
function inputPosition(pid: number): () => number {
  let bytes = 0;
  let askedAtMs = performance.now();
  let failure: Error | undefined;
  return () => {
    if (failure !== undefined) throw failure;
    if (performance.now() - askedAtMs < POSITION_INTERVAL_MS) return bytes;
    askedAtMs = performance.now();
    readFile(`/proc/${pid}/fdinfo/0`, 'latin1').then(
      (text) => (bytes = Number(/^pos:\s*(\d+)/.exec(text)?.[1] ?? bytes)),
      (error: NodeJS.ErrnoException) => {
        // The program has ended, or is not ours to inspect once it runs as nobody. Its exit status is checked separately.
        if (!['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes(error.code ?? '')) failure = error;
      },
    );
    return bytes;
  };
}
