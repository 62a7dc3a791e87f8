import { isPresent, readFile, stat } from '../lanes/files.js';

/** Major and minor number, as /proc and /sys write them. */
export async function numberOf(device: string): Promise<string> {
  const { rdev } = await stat(device);
  // The kernel's own way to put both into one number.
  return `${(rdev >> 8) & 0xfff}:${(rdev & 0xff) | ((rdev >> 12) & 0xfff00)}`;
}

const SECTOR_BYTES = 512;
export const THIN_CHUNK_BYTES_MIN = 64 * 1024;

/** What a disk or a part of one holds. */
export const bytesOf = async (device: string): Promise<number> =>
  Number(await readFile(`/sys/dev/block/${await numberOf(device)}/size`, 'utf8')) * SECTOR_BYTES;

/** How much a whole device allocates at a time, such as the chunk of a thin pool. 0: it does not say. */
export const allocationBytesOf = async (device: string): Promise<number> =>
  Number(await readFile(`/sys/dev/block/${await numberOf(device)}/queue/discard_granularity`, 'utf8'));

/** Like {@link allocationBytesOf}, but may be a multiple of that size. */
export const chunkBytesOf = async (device: string): Promise<number> => chunkBytesIn(`/sys/dev/block/${await numberOf(device)}`);

/**
 * A thin volume with `discards=ignore` reports no discard granularity. Its optimal I/O size is still a whole number of chunks: see
 * `pool_io_hints` in the kernel's `dm-thin.c`.
 * @param directory That of the device in sysfs.
 */
export async function chunkBytesIn(directory: string): Promise<number> {
  const limit = async (name: string): Promise<number> => Number(await readFile(`${directory}/queue/${name}`, 'utf8'));
  const granularity = await limit('discard_granularity');
  return granularity < THIN_CHUNK_BYTES_MIN && (await isPresent(`${directory}/dm`)) ? await limit('optimal_io_size') : granularity;
}
