/** 1 GiB as files and as a disk, half noise and half hexadecimal text, and changes of 1 % to it. */
import { randomBytes } from 'node:crypto';
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { Seeded } from '../simulation/seeded.js';

export const DISK_BYTES = 1024 ** 3;
const FILES = 12_288;

const dataOf = (bytes: number): Buffer => Buffer.concat([randomBytes(bytes / 2), Buffer.from(randomBytes(bytes / 4).toString('hex'))]);
const sizeOf = (file: number): number => (file % 128 === 0 ? 4096 : file % 8 === 0 ? 256 : 27) * 1024;

/** @param step 1 writes all files, 101 one in a hundred. */
export function writeFiles(directory: string, step: number): void {
  for (let file = step - 1; file < FILES; file += step) {
    mkdirSync(join(directory, String(file >> 6)), { recursive: true });
    writeFileSync(join(directory, String(file >> 6), String(file)), dataOf(sizeOf(file)));
  }
}

export function fillDiskFile(path: string): void {
  const disk = openSync(path, 'r+');
  for (let at = 0; at < DISK_BYTES; at += 16_384) writeSync(disk, dataOf(16_384), 0, 16_384, at);
  closeSync(disk);
}

export function diskWrites(runBytes: number): { readonly at: number; readonly data: Buffer }[] {
  const [random, runs, chosen] = [new Seeded(runBytes), DISK_BYTES / runBytes, new Set<number>()];
  while (chosen.size < Math.floor(runs / 100)) chosen.add(random.below(runs));
  return [...chosen].map((run) => ({ at: run * runBytes, data: dataOf(runBytes) }));
}
