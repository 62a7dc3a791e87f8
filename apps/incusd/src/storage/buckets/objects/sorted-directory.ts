import { basename, dirname } from 'node:path';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { isWithin } from '@incus/base/paths.js';
import { lstat, opendir } from '@incus/drivers/host/lanes/files.js';
import { bytesOf } from '../protocol/s3-request.js';
import { FOLDER_FILE, isMetaFile } from './object-names.js';

/** Names in memory for one directory. A larger one is read again for each batch. */
const BATCH_NAMES = 20_000;
/** Smaller directories fit on one page of a listing. */
const CACHED_NAMES_MIN = 1000;
const CACHED_BATCHES_MAX = 16;
/** After this time a listing also shows files that a different program has put there. */
const CACHED_MS = 300_000;

interface Batch {
  readonly from: string;
  readonly names: readonly string[];
  /** Larger names are left out. Undefined: none is. */
  readonly last: string | undefined;
  readonly readAtMs: number;
}

interface Change {
  readonly name: string;
  readonly exists: boolean;
}

/** By directory, oldest first. The next page of a listing continues in them. `ObjectStore` reports each change. */
const cache = new Map<string, Batch>();
/** The directories that are being read, each with the changes that the reader may have missed. */
const readings = new Set<{ readonly directory: string; readonly changes: Change[] }>();

const covers = ({ from, last }: Batch, name: string): boolean => from <= name && name <= (last ?? name);
const listedName = (name: string, isDirectory: boolean): string => (isDirectory ? `${name}/` : name === FOLDER_FILE ? '' : name);

/** Call it after an object or a directory is created or removed. */
export function noteEntry(path: string, kind: 'file' | 'directory', exists: boolean): void {
  const directory = dirname(path);
  const change = { name: listedName(bytesOf(basename(path)), kind === 'directory'), exists };
  for (const reading of readings) if (reading.directory === directory) reading.changes.push(change);
  const batch = cache.get(directory);
  if (batch === undefined) return;
  if (batch.names.length > 2 * BATCH_NAMES) cache.delete(directory);
  else cache.set(directory, changed(batch, change));
}

/** Drops what is cached of a directory and those below it. */
export function forgetBelow(directory: string): void {
  for (const known of cache.keys()) if (isWithin(known, directory)) cache.delete(known);
}

/** Returns a copy, because a listing may be iterating over the names. */
function changed(batch: Batch, { name, exists }: Change): Batch {
  if (!covers(batch, name)) return batch;
  const { names } = batch;
  let [at, end] = [0, names.length];
  while (at < end) {
    const middle = (at + end) >> 1;
    if ((names[middle] ?? '') < name) at = middle + 1;
    else end = middle;
  }
  if ((names[at] === name) === exists) return batch;
  return { ...batch, names: exists ? names.toSpliced(at, 0, name) : names.toSpliced(at, 1) };
}

/**
 * The objects and subdirectories of a directory in the order of their keys, as bytes (`bytesOf`). Subdirectories end in a slash.
 * @param from Smaller names are left out.
 */
export async function* sortedNames(directory: string, from: string, batchNames = BATCH_NAMES, isUncached = false): AsyncGenerator<string> {
  for (let next = from; ;) {
    const { names, last } = await batchOf(directory, next, batchNames, isUncached);
    for (const name of names) if (name >= next) yield name;
    if (last === undefined) return;
    next = `${last}\0`;
  }
}

async function batchOf(directory: string, from: string, batchNames: number, isUncached: boolean): Promise<Batch> {
  if ((await ifPresent(lstat(directory)))?.isDirectory() !== true) return { from, names: [], last: undefined, readAtMs: 0 };
  if (isUncached) return readBatch(directory, from, batchNames);
  const known = cache.get(directory);
  if (known !== undefined && covers(known, from) && performance.now() - known.readAtMs < CACHED_MS) return known;
  const reading = { directory, changes: [] as Change[] };
  readings.add(reading);
  try {
    let batch = await readBatch(directory, from, batchNames);
    for (const change of reading.changes) batch = changed(batch, change);
    cache.delete(directory);
    if (batch.names.length > CACHED_NAMES_MIN) cache.set(directory, batch);
    for (const old of [...cache.keys()].slice(0, -CACHED_BATCHES_MAX)) cache.delete(old);
    return batch;
  } finally {
    readings.delete(reading);
  }
}

async function readBatch(directory: string, from: string, batchNames: number): Promise<Batch> {
  const names: string[] = [];
  let last: string | undefined;
  const trim = (): void => {
    if (names.sort().splice(batchNames).length > 0) last = names.at(-1);
  };
  for await (const entry of (await ifPresent(opendir(directory, { encoding: 'latin1', bufferSize: 1024 }))) ?? []) {
    if (!entry.isDirectory() && (!entry.isFile() || isMetaFile(entry.name))) continue;
    const name = listedName(entry.name, entry.isDirectory());
    if (name >= from && (last === undefined || name < last) && names.push(name) >= 2 * batchNames) trim();
  }
  trim();
  return { from, names, last, readAtMs: performance.now() };
}
