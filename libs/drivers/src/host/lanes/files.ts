/**
 * `node:fs/promises` for the daemon and the drivers. Each call runs in the lane of its path, so a stalled disk holds only its own
 * callers. Besides Node's errors, each can throw a Fault `unavailable`, which says nothing about the file (decision 90).
 */
import { type BigIntStats, constants, type Dirent, type Stats, type StatsFs } from 'node:fs';
import * as fs from 'node:fs/promises';
import { join } from 'node:path';
import type { Answer, Call } from './calls.js';
import { type FileHandle, openHere } from './file-handle.js';
import { LaneFile } from './lane-file.js';
import { lanes } from './lanes.js';
import { numberOfFlags, type OpenFlags } from './open-flags.js';
import { decodeEntries, decodeStatfs, decodeStats } from './results.js';
import { change, type FileChange, runStep, type WriteOptions } from './steps.js';

export { type BigIntStats, constants, type Dirent, type FileHandle, type Stats };

const alone =
  <A extends readonly unknown[]>(make: (...args: A) => FileChange) =>
  (...args: A): Promise<void> =>
    runStep(make(...args));

export const chmod = alone(change.chmod);
export const chown = alone(change.chown);
export const lchown = alone(change.lchown);
export const link = alone(change.link);
export const rename = alone(change.rename);
export const rm = alone(change.rm);
export const rmdir = alone(change.rmdir);
export const symlink = alone(change.symlink);
export const syncPath = alone(change.sync);
export const truncate = alone(change.truncate);
export const unlink = alone(change.unlink);
export const utimes = alone(change.utimes);
export const writeFile = alone(change.writeFile);

export const appendFile = (path: string, data: string | Uint8Array, options: WriteOptions = {}): Promise<void> =>
  writeFile(path, data, { flag: 'a', ...options });

/** @returns Undefined where there is no lane */
async function ask(call: Call, use?: Parameters<typeof lanes.of>[1]): Promise<Answer | undefined> {
  return (await lanes.of(String(call.path), use))?.run([call]);
}

/** @returns With `recursive`, the first directory that was created */
export async function mkdir(path: string, options: Parameters<typeof change.mkdir>[1] = {}): Promise<string | undefined> {
  const { call, place } = change.mkdir(path, options);
  const answer = await ask(call, place[1]);
  if (answer === undefined) return fs.mkdir(path, options);
  return answer.value === 0 ? undefined : Buffer.from(path).toString('utf8', 0, answer.value);
}

export async function mkdtemp(prefix: string): Promise<string> {
  return (await ask({ kind: 'mkdtemp', path: `${prefix}XXXXXX` }, 'entry'))?.output.toString() ?? fs.mkdtemp(prefix);
}

export async function access(path: string, mode = constants.F_OK): Promise<void> {
  if ((await ask({ kind: 'access', path, numbers: [mode] })) === undefined) await fs.access(path, mode);
}

/** Whether the path leads to a file. It follows links, and reports errors that leave the question open, such as EIO. */
export async function isPresent(path: string): Promise<boolean> {
  try {
    const answer = await ask({ kind: 'access', path, tolerated: 'ENOENT' });
    if (answer === undefined) await fs.access(path);
    return answer?.value !== -1;
  } catch (error) {
    if (isMissing(error) || (error as NodeJS.ErrnoException).code === 'ENAMETOOLONG') return false;
    throw error;
  }
}

/** Whether the error says that a file, or a directory on the way to it, does not exist. */
export function isMissing(error: unknown): boolean {
  const { code } = (error ?? {}) as NodeJS.ErrnoException;
  return code === 'ENOENT' || code === 'ENOTDIR';
}

export function stat(path: string): Promise<Stats>;
export function stat(path: string, options: { readonly bigint: true }): Promise<BigIntStats>;
export async function stat(path: string, options?: { readonly bigint: true }): Promise<Stats | BigIntStats> {
  const answer = await ask({ kind: 'stat', path });
  return answer === undefined ? fs.stat(path, { ...options, throwIfNoEntry: true }) : decodeStats(answer.output, options);
}

export function lstat(path: string): Promise<Stats>;
export function lstat(path: string, options: { readonly bigint: true }): Promise<BigIntStats>;
export async function lstat(path: string, options?: { readonly bigint: true }): Promise<Stats | BigIntStats> {
  const answer = await ask({ kind: 'lstat', path }, 'entry');
  return answer === undefined ? fs.lstat(path, options) : decodeStats(answer.output, options);
}

export async function statfs(path: string): Promise<StatsFs> {
  const answer = await ask({ kind: 'statfs', path });
  return answer === undefined ? fs.statfs(path) : decodeStatfs(answer.output);
}

export async function readlink(path: string): Promise<string> {
  return (await ask({ kind: 'readlink', path }, 'entry'))?.output.toString() ?? fs.readlink(path);
}

export async function realpath(path: string): Promise<string> {
  return (await ask({ kind: 'realpath', path }))?.output.toString() ?? fs.realpath(path);
}

interface ReadOptions {
  readonly flag?: OpenFlags;
  readonly encoding?: BufferEncoding;
}

export function readFile(path: string, options: BufferEncoding | (ReadOptions & { readonly encoding: BufferEncoding })): Promise<string>;
export function readFile(path: string, options?: Pick<ReadOptions, 'flag'>): Promise<Buffer>;
export async function readFile(path: string, options: BufferEncoding | ReadOptions = {}): Promise<string | Buffer> {
  const { flag = 'r', encoding }: ReadOptions = typeof options === 'string' ? { encoding: options } : options;
  const answer = await ask({ kind: 'readFile', path, numbers: [numberOfFlags(flag)] }, 'content');
  if (answer === undefined) return fs.readFile(path, options);
  return encoding === undefined ? answer.output : answer.output.toString(encoding);
}

interface ListOptions {
  readonly withFileTypes: true;
  readonly recursive?: boolean;
}

export function readdir(path: string): Promise<string[]>;
export function readdir(path: string, options: ListOptions): Promise<Dirent[]>;
export async function readdir(path: string, options?: ListOptions): Promise<string[] | Dirent[]> {
  const answer = await ask({ kind: 'scandir', path });
  if (answer === undefined) return options === undefined ? fs.readdir(path) : fs.readdir(path, options);
  const entries = decodeEntries(answer.output, path).sort((a, b) => (a.name < b.name ? -1 : 1));
  if (options === undefined) return entries.map(({ name }) => name);
  const levels = [entries];
  for (const entry of entries) if (options.recursive && entry.isDirectory()) levels.push(await readdir(join(path, entry.name), options));
  return levels.flat();
}

/** For directories of any size. The end of the iteration closes it. */
export async function opendir(
  path: string,
  options: { readonly encoding?: BufferEncoding; readonly bufferSize?: number } = {},
): Promise<AsyncIterable<Dirent> | Dirent[]> {
  const lane = await lanes.of(path);
  if (lane === undefined) return fs.opendir(path, options);
  // A small directory takes one call instead of four.
  const few = await lane.run([{ kind: 'scandir', path, numbers: [1], tolerated: 'EFBIG' }]);
  if (few.value >= 0) return decodeEntries(few.output, path, options.encoding);
  return entriesOf(await LaneFile.open(lane, path, constants.O_RDONLY | constants.O_DIRECTORY), path, options.encoding);
}

async function* entriesOf(directory: LaneFile, path: string, encoding: BufferEncoding | undefined): AsyncGenerator<Dirent> {
  try {
    for (let next = await directory.nextEntries(); next !== undefined; next = await directory.nextEntries())
      yield* decodeEntries(next, path, encoding);
  } finally {
    await directory.close();
  }
}

/** Files of the system disk are opened in this process, which saves a copy of their data. */
export async function open(path: string, flags: OpenFlags = 'r', mode = 0o666): Promise<FileHandle> {
  const lane = await lanes.of(path, 'content');
  return lane === undefined || lane.kind === 'system' ? openHere(path, flags, mode) : LaneFile.open(lane, path, flags, mode);
}

export async function copyFile(from: string, to: string, mode = 0): Promise<void> {
  const [source, target] = [await lanes.of(from, 'content'), await lanes.of(to, 'content')];
  const lane = target === undefined || target.kind === 'system' ? (source ?? target) : target;
  if (lane === undefined) return fs.copyFile(from, to, mode);
  // A silent source must hold its own lane, not that of the target.
  if (source !== lane && source?.kind !== 'system') await statfs(from);
  await lane.run([{ kind: 'copyfile', path: from, data: to, numbers: [mode & constants.COPYFILE_EXCL] }]);
}
