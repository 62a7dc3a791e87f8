/** Decodes the output of a lane into the objects of `node:fs`. */
import { type BigIntStats, constants, type Dirent, type Stats, type StatsFs } from 'node:fs';

class FileType {
  readonly #type: number;

  constructor(mode: number) {
    this.#type = mode & constants.S_IFMT;
  }

  isFile(): boolean {
    return this.#type === constants.S_IFREG;
  }

  isDirectory(): boolean {
    return this.#type === constants.S_IFDIR;
  }

  isSymbolicLink(): boolean {
    return this.#type === constants.S_IFLNK;
  }

  isBlockDevice(): boolean {
    return this.#type === constants.S_IFBLK;
  }

  isCharacterDevice(): boolean {
    return this.#type === constants.S_IFCHR;
  }

  isFIFO(): boolean {
    return this.#type === constants.S_IFIFO;
  }

  isSocket(): boolean {
    return this.#type === constants.S_IFSOCK;
  }
}

/** In the order of `put_stat` and `put_statfs` in `native/lane/lane-calls.c`. */
const STAT_FIELDS = ['dev', 'ino', 'mode', 'nlink', 'uid', 'gid', 'rdev', 'size', 'blksize', 'blocks'];
const STAT_TIMES = ['atime', 'mtime', 'ctime', 'birthtime'].map((date) => ({ date, ms: `${date}Ms`, ns: `${date}Ns` }));
const STATFS_FIELDS = ['type', 'bsize', 'blocks', 'bfree', 'bavail', 'files', 'ffree'];
/** From `d_type` to the type in a mode. */
const TYPE_SHIFT = 12;

const numberAt = (output: Buffer, index: number): number => output.readUInt32LE(index * 8) + output.readUInt32LE(index * 8 + 4) * 2 ** 32;

export function decodeStats(output: Buffer, { bigint = false }: { readonly bigint?: boolean } = {}): Stats | BigIntStats {
  const stats = new FileType(numberAt(output, STAT_FIELDS.indexOf('mode'))) as FileType & Record<string, unknown>;
  STAT_FIELDS.forEach((name, index) => (stats[name] = bigint ? output.readBigInt64LE(index * 8) : numberAt(output, index)));
  STAT_TIMES.forEach(({ date, ms, ns }, time) => {
    const index = STAT_FIELDS.length + 2 * time;
    const [seconds, nanoseconds] = [output.readBigInt64LE(index * 8), numberAt(output, index + 1)];
    if (bigint) stats[ns] = seconds * 1_000_000_000n + BigInt(nanoseconds);
    stats[ms] = bigint ? (stats[ns] as bigint) / 1_000_000n : Number(seconds) * 1000 + nanoseconds / 1e6;
    stats[date] = new Date(Math.round(Number(stats[ms])));
  });
  return stats as unknown as Stats | BigIntStats;
}

export const decodeStatfs = (output: Buffer): StatsFs =>
  Object.fromEntries(STATFS_FIELDS.map((name, index) => [name, numberAt(output, index)])) as unknown as StatsFs;

export function decodeEntries(output: Buffer, parentPath: string, encoding: BufferEncoding = 'utf8'): Dirent[] {
  const entries: Dirent[] = [];
  for (let at = 0; at < output.length;) {
    const end = output.indexOf(0, at + 1);
    const name = output.toString(encoding, at + 1, end);
    entries.push(Object.assign(new FileType(output.readUInt8(at) << TYPE_SHIFT), { name, parentPath, path: parentPath }));
    at = end + 1;
  }
  return entries;
}
