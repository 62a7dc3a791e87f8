/** Runs `qemu-img` on files from strangers: without privileges, with the format named, and within limits. */
import { dirname } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import { notStarted } from '../../host/programs/missing-program.js';
import { type RunningProcess, start, startReader } from '../../host/programs/process.js';
import { letNobodyRead } from '../archive/archive-stream.js';

export interface ConversionOptions {
  /** How much is done, from 0 to 1. */
  readonly onProgress?: ((share: number) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

export type ReadableFormat = 'raw' | 'qcow2' | 'vmdk' | 'vdi' | 'vhd' | 'vhdx';

/** The part of a file that holds a disk. Both numbers are whole sectors. */
export interface FileRange {
  readonly offset: number;
  readonly length: number;
}

export interface DiskSource {
  readonly file: string;
  readonly format: ReadableFormat;
  readonly range?: FileRange | undefined;
  /** Of a vmdk in several files: the daemon's own descriptors beside `file`, the newest first. */
  readonly layers?: readonly string[] | undefined;
}

export interface QemuImgOptions extends ConversionOptions {
  /** Size of the disk, from which the time limit follows. Undefined: the command only reads tables. */
  readonly diskBytes?: number;
  /** Most bytes of a file that it writes. */
  readonly fileBytesMax?: number | undefined;
  readonly cwd?: string;
  /** The file or device that it writes. It exists. */
  readonly target?: string;
  /** Without an input: the raw disk that it reads. */
  readonly disk?: string;
  /** It may also read the files in the directory of its input. */
  readonly readsSiblings?: boolean;
  /** Gets each line of the output, and may throw. */
  readonly onLine?: (line: string) => void;
}

/** Heap and stacks. The tables of the largest disks need some hundred MiB. */
const MEMORY_BYTES_MAX = 2 * 1024 ** 3;
const BASE_TIME_MS = 5 * 60_000;
const TIME_MS_MAX = 48 * 3600_000;
/** Slower than any storage that works: 1 MB/s. */
const BYTES_PER_MS_MIN = 1000;
const SAID_BYTES_MAX = 2000;
const [NOT_FOUND, NOT_EXECUTABLE, FILE_TOO_LARGE] = [127, 126, 128 + 25];

const DRIVERS: Readonly<Record<ReadableFormat, object>> = {
  raw: { driver: 'raw' },
  qcow2: { driver: 'qcow2', backing: null },
  vmdk: { driver: 'vmdk', backing: null },
  vdi: { driver: 'vdi' },
  // By default QEMU may take the size from the geometry, which loses the end of the disk.
  vhd: { driver: 'vpc', force_size_calc: 'current_size' },
  vhdx: { driver: 'vhdx' },
};

/** How `qemu-img` finds the disk on its standard input. @param firstBytes Only so much of the disk */
export function inputOf({ format, range, layers }: DiskSource, firstBytes?: number): string {
  const whole = { driver: 'file', filename: '/proc/self/fd/0' };
  const file = range === undefined ? whole : { driver: 'raw', offset: range.offset, size: range.length, file: whole };
  const above = (backing: object | null, filename: string): object => ({ driver: 'vmdk', file: { driver: 'file', filename }, backing });
  const disk = layers?.reduceRight<object | null>(above, null) ?? { ...DRIVERS[format], file };
  return `json:${JSON.stringify(firstBytes === undefined ? disk : { driver: 'raw', size: firstBytes, file: disk })}`;
}

/**
 * @param input The file that {@link inputOf} stands for. Undefined: the command reads a raw disk of a pool, as root.
 * @param failure Makes the error of what `qemu-img` said about its input.
 */
export async function qemuImg(
  args: readonly string[],
  input: string | undefined,
  failure: (said: string) => Fault,
  options: QemuImgOptions = {},
): Promise<void> {
  const { cwd = '/', target, disk, fileBytesMax, signal } = options;
  signal?.throwIfAborted();
  const limits = ['--core=0', `--data=${MEMORY_BYTES_MAX}`, ...(fileBytesMax === undefined ? [] : [`--fsize=${fileBytesMax}`])];
  const [prefix, argv] = [
    ['prlimit', ...limits],
    ['qemu-img', ...args],
  ] as const;
  const [reads, writes] = [disk === undefined ? [] : [disk], target === undefined ? [] : [target]];
  if (input !== undefined) await letNobodyRead(input);
  const program =
    input === undefined
      ? await start(argv, { prefix, confinement: { user: 'root', capabilities: ['dac_read_search'], reads, writes } })
      : await startReader(argv, input, { prefix, cwd, owns: writes, reads: options.readsSiblings === true ? [dirname(input)] : [] });
  const { status, said } = await follow(program, options);
  if (status === 0) return;
  if (status === NOT_FOUND || status === NOT_EXECUTABLE) throw notStarted(['qemu-img'], Object.assign(new Error(said), { code: 'ENOENT' }));
  if (/No space left on device|Disk quota exceeded/.test(said))
    throw new Fault('internal', 'Failed to convert the disk: run out of disk space', { said });
  if (fileBytesMax !== undefined && (status === FILE_TOO_LARGE || said.includes('File too large'))) throw overBudget();
  if (said.includes('error while writing')) throw new Fault('internal', `Failed to convert the disk: ${said}`);
  throw failure(said || `qemu-img ended with status ${status}`);
}

export const overBudget = (): Fault => invalid('The unpacked disk is larger than what is left of the disk limit of the project');

async function follow(program: Omit<RunningProcess, 'stdin'>, options: QemuImgOptions): Promise<{ status: number; said: string }> {
  const { signal, diskBytes = 0 } = options;
  let said = '';
  program.stderr.on('data', (chunk: Buffer) => {
    if (said.length < SAID_BYTES_MAX) said += chunk.toString('utf8');
  });
  let refusal: Error | undefined;
  const stop = (reason: unknown): void => {
    refusal ??= reason instanceof Error ? reason : new Error(String(reason));
    program.kill('SIGKILL');
  };
  const abort = (): void => stop(signal?.reason);
  const timeMs = Math.min(BASE_TIME_MS + diskBytes / BYTES_PER_MS_MIN, TIME_MS_MAX);
  const timer = setTimeout(() => stop(new Fault('internal', `qemu-img did not finish in ${Math.round(timeMs / 60_000)} minutes`)), timeMs);
  signal?.addEventListener('abort', abort, { once: true });
  if (signal?.aborted === true) abort();
  try {
    let rest = '';
    for await (const chunk of program.stdout as AsyncIterable<Buffer>) {
      const lines = (rest + chunk.toString('latin1')).split(/[\r\n]/);
      rest = lines.pop() ?? '';
      try {
        for (const line of lines) take(line, options);
      } catch (error) {
        stop(error);
      }
    }
    const status = await program.exited;
    signal?.throwIfAborted();
    if (refusal !== undefined) throw refusal;
    return { status, said: said.trim().replaceAll(/qemu-img: |Could not open 'json:.*\}': /g, '') };
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
  }
}

function take(line: string, { onLine, onProgress }: QemuImgOptions): void {
  const [, percent] = /^ *\((\d+\.\d+)\/100%\)/.exec(line) ?? [];
  if (percent === undefined) onLine?.(line);
  else onProgress?.(Number(percent) / 100);
}
