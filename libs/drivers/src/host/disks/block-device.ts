import { existsSync, readFileSync, statSync } from '../lanes/blocking.js';

/** Major and minor number, as /proc and /sys write them. */
export function numberOf(device: string): string {
  const { rdev } = statSync(device);
  // The kernel's own way to put both into one number.
  return `${(rdev >> 8) & 0xfff}:${(rdev & 0xff) | ((rdev >> 12) & 0xfff00)}`;
}

const SECTOR_BYTES = 512;
export const THIN_CHUNK_BYTES_MIN = 64 * 1024;

/** What a disk or a part of one holds. */
export const bytesOf = (device: string): number => Number(readFileSync(`/sys/dev/block/${numberOf(device)}/size`, 'utf8')) * SECTOR_BYTES;

/** How much a whole device allocates at a time, such as the chunk of a thin pool. 0: it does not say. */
export const allocationBytesOf = (device: string): number =>
  Number(readFileSync(`/sys/dev/block/${numberOf(device)}/queue/discard_granularity`, 'utf8'));

/** Like {@link allocationBytesOf}, but may be a multiple of that size. */
export const chunkBytesOf = (device: string): number => chunkBytesIn(`/sys/dev/block/${numberOf(device)}`);

/**
 * A thin volume with `discards=ignore` reports no discard granularity. Its optimal I/O size is still a whole number of chunks: see
 * `pool_io_hints` in the kernel's `dm-thin.c`.
 * @param directory That of the device in sysfs.
 */
export function chunkBytesIn(directory: string): number {
  const limit = (name: string): number => Number(readFileSync(`${directory}/queue/${name}`, 'utf8'));
  const granularity = limit('discard_granularity');
  return granularity < THIN_CHUNK_BYTES_MIN && existsSync(`${directory}/dm`) ? limit('optimal_io_size') : granularity;
}
