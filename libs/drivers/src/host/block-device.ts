import { readFileSync, statSync } from 'node:fs';

/** Major and minor number, as /proc and /sys write them. */
export function numberOf(device: string): string {
  const { rdev } = statSync(device);
  // The kernel's own way to put both into one number.
  return `${(rdev >> 8) & 0xfff}:${(rdev & 0xff) | ((rdev >> 12) & 0xfff00)}`;
}

const SECTOR_BYTES = 512;

/** What a disk or a part of one holds. */
export const bytesOf = (device: string): number => Number(readFileSync(`/sys/dev/block/${numberOf(device)}/size`, 'utf8')) * SECTOR_BYTES;

/** How much a whole device allocates at a time, such as the chunk of a thin pool. 0: it does not say. */
export const allocationBytesOf = (device: string): number =>
  Number(readFileSync(`/sys/dev/block/${numberOf(device)}/queue/discard_granularity`, 'utf8'));
