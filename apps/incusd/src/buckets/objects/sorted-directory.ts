import { lstat, opendir } from 'node:fs/promises';
import { ifPresent } from '@incus/drivers/host/if-present.js';
import { FOLDER_FILE, isMetaFile } from './object-names.js';

/** Names in memory for one directory. A larger one is read again for each batch. */
const BATCH_NAMES = 20_000;
/** Smaller directories fit on one page of a listing. */
const CACHED_NAMES_MIN = 1000;
const CACHED_BATCHES_MAX = 16;
/** The time of a directory is coarse. Only if it is older than this will the next change give it a different one. */
const SETTLED_MS = 2000;

interface Batch {
  readonly from: string;
  readonly names: readonly string[];
  readonly isLast: boolean;
}

/** By the directory's inode and time of change, oldest first. The next page of a listing continues in them. */
const cache = new Map<string, Batch>();

/**
 * The objects and subdirectories of a directory in the order of their keys, as bytes (`bytesOf`). Subdirectories end in a slash.
 * @param from Smaller names are left out.
 */
export async function* sortedNames(directory: string, from: string, batchNames = BATCH_NAMES): AsyncGenerator<string> {
  for (let next = from; ; ) {
    const { names, isLast } = await batchOf(directory, next, batchNames);
    for (const name of names) if (name >= next) yield name;
    if (isLast) return;
    next = `${names.at(-1)}\0`;
  }
}

async function batchOf(directory: string, from: string, batchNames: number): Promise<Batch> {
  const stats = await ifPresent(lstat(directory));
  if (stats?.isDirectory() !== true) return { from, names: [], isLast: true };
  const key = `${stats.ino} ${stats.ctimeMs} ${directory}`;
  const known = cache.get(key);
  if (known !== undefined && known.from <= from && (known.isLast || from <= (known.names.at(-1) ?? ''))) return known;
  const isSettled = Date.now() - stats.ctimeMs > SETTLED_MS;
  const batch = await readBatch(directory, from, batchNames);
  cache.delete(key);
  if (isSettled && batch.names.length > CACHED_NAMES_MIN) cache.set(key, batch);
  for (const old of [...cache.keys()].slice(0, -CACHED_BATCHES_MAX)) cache.delete(old);
  return batch;
}

async function readBatch(directory: string, from: string, batchNames: number): Promise<Batch> {
  const names: string[] = [];
  let last: string | undefined;
  const trim = (): void => {
    if (names.sort().splice(batchNames).length > 0) last = names.at(-1);
  };
  for await (const entry of (await ifPresent(opendir(directory, { encoding: 'latin1', bufferSize: 1024 }))) ?? []) {
    if (!entry.isDirectory() && (!entry.isFile() || isMetaFile(entry.name))) continue;
    const name = entry.isDirectory() ? `${entry.name}/` : entry.name === FOLDER_FILE ? '' : entry.name;
    if (name >= from && (last === undefined || name < last) && names.push(name) >= 2 * batchNames) trim();
  }
  trim();
  return { from, names, isLast: last === undefined };
}
