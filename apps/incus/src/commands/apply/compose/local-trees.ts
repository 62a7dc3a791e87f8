import { createHash } from 'node:crypto';
import { lstatSync, opendirSync, readFileSync, readlinkSync, realpathSync, type Stats, statSync } from 'node:fs';
import { join, relative, resolve, sep } from 'node:path';
import { COPY_LIMIT, type ComposeTrees, EMPTY_DIGEST, type Extent } from '@incus/client/compose/load/files.js';

/** Settings are small. Of a larger tree, the outline has only the names and sizes. Of a larger file, so has the whole digest. */
const DIGEST_BYTES_MAX = 16 * 2 ** 20;

interface Entry {
  readonly path: string;
  readonly stats: Stats;
}

/** A database closes its directory to the user, and deletes files at any time. */
function ifReachable<T>(work: () => T, onDenied?: () => void): T | undefined {
  try {
    return work();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EACCES' || code === 'EPERM') onDenied?.();
    else if (code !== 'ENOENT' && code !== 'ENOTDIR') throw error;
    return undefined;
  }
}

/** Follows no link but the first. */
function* walk(path: string, onDenied?: () => void, stat: (path: string) => Stats = statSync): Generator<Entry> {
  const stats = ifReachable(() => stat(path), onDenied);
  if (stats === undefined) return;
  yield { path, stats };
  const directory = stats.isDirectory() ? ifReachable(() => opendirSync(path), onDenied) : undefined;
  if (directory === undefined) return;
  try {
    for (let entry = directory.readSync(); entry !== null; entry = directory.readSync())
      yield* walk(join(path, entry.name), onDenied, lstatSync);
  } finally {
    directory.closeSync();
  }
}

function extentOf(root: string): Extent {
  let bytes = 0;
  let files = 0;
  let extent: Extent = 'small';
  for (const { path, stats } of walk(root, () => (extent = 'unknown'))) {
    if (path === root && !stats.isFile() && !stats.isDirectory()) return 'special';
    bytes += stats.size;
    if (++files > COPY_LIMIT.files || bytes > COPY_LIMIT.bytes) return 'large';
  }
  return extent;
}

export interface OutlinedFile {
  /** Below the root, with slashes. */
  readonly name: string;
  readonly size: number;
  read(): Buffer | string;
}

const byName = (a: OutlinedFile, b: OutlinedFile): number => (a.name < b.name ? -1 : 1);

export const fitsDigest = (files: readonly Pick<OutlinedFile, 'size'>[]): boolean =>
  files.reduce((sum, { size }) => sum + size, 0) <= DIGEST_BYTES_MAX;

/** The first part of a digest. A client can compute it of a volume too. */
export function outlineOf(files: readonly OutlinedFile[]): string {
  if (files.length === 0) return EMPTY_DIGEST;
  const isSmall = fitsDigest(files);
  const hash = createHash('sha256');
  for (const file of files.toSorted(byName)) {
    hash.update(JSON.stringify([file.name, file.size]));
    if (isSmall) hash.update(file.read());
  }
  return hash.digest('hex').slice(0, 16);
}

/** Without times and owners, in which two checkouts differ. Its second part has what the outline leaves out. */
function digestOf(root: string): string {
  const entries: Entry[] = [];
  for (const entry of walk(root)) if (entries.push(entry) > COPY_LIMIT.files) return 'large';
  const files = entries
    .filter(({ stats }) => stats.isFile() || stats.isSymbolicLink())
    .map(({ path, stats }) => ({
      name: relative(root, path).replaceAll(sep, '/'),
      size: stats.size,
      isProgram: stats.isFile() && (stats.mode & 0o100) !== 0,
      read: () => ifReachable(() => (stats.isFile() ? readFileSync(path) : readlinkSync(path))) ?? '',
    }));
  if (files.length === 0) return EMPTY_DIGEST;
  const isSmall = fitsDigest(files);
  const hash = createHash('sha256');
  for (const file of files.toSorted(byName)) {
    hash.update(String(file.isProgram));
    if (!isSmall && fitsDigest([file])) hash.update(file.read());
  }
  return `${outlineOf(files)}-${hash.digest('hex').slice(0, 8)}`;
}

/** No writer can set the change time of a file back. */
function stampOf(root: string): string {
  const hash = createHash('sha256');
  for (const { path, stats } of walk(root)) hash.update(JSON.stringify([path, stats.ino, stats.size, stats.ctimeMs]));
  return hash.digest('hex');
}

/** @throws Error if anything in the tree has changed during the copy */
export async function copyUnchanged(root: string, copy: () => Promise<void>): Promise<void> {
  const before = stampOf(root);
  await copy();
  if (stampOf(root) !== before)
    throw new Error(`${root} was changed during the copy. Stop the program or instance that writes to it, and try again`);
}

/** Without symbolic links, as far as the user can follow them. */
export const realPathOf = (path: string): string => ifReachable(() => realpathSync(path)) ?? resolve(path);

function oncePerPath<T>(measure: (path: string) => T): (path: string) => T {
  const known = new Map<string, T>();
  return (path) => {
    const result = known.get(path) ?? measure(path);
    known.set(path, result);
    return result;
  };
}

export const localTrees = (): ComposeTrees => ({ extentOf: oncePerPath(extentOf), digestOf: oncePerPath(digestOf) });
