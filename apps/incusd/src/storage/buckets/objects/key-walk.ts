import { join } from 'node:path';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { lstat, opendir } from '@incus/drivers/host/lanes/files.js';
import { textOf } from '../protocol/s3-request.js';
import { isMetaFile, keyError, META, TEMPORARY, UPLOADS } from './object-names.js';
import { isReal } from './plain-files.js';
import { sortedNames } from './sorted-directory.js';

/** UTF-8 never has this byte, so a prefix with it comes after all keys that begin with the prefix. */
export const AFTER_ALL = '\xff';

/** Keys are bytes here (`bytesOf`). */
export interface Walk {
  readonly prefix: string;
  /** Only later keys are returned. The reader may raise it during the walk. */
  after: string;
  /** Returns `DIRECTORY/` in place of the keys below it. */
  readonly isShallow: boolean;
  /** For a process that does not make the changes, and so does not learn of them. */
  readonly isUncached?: boolean;
  readonly signal: AbortSignal;
}

/** The keys of a bucket in S3's order. It reads only the directories that can hold the next one. */
export async function* walkKeys(data: string, walk: Walk): AsyncGenerator<string> {
  const start = walk.prefix.slice(0, walk.prefix.lastIndexOf('/') + 1);
  if (start !== '' && keyError(textOf(start)) !== undefined) return;
  if (await isReal(join(data, textOf(start.slice(0, -1))))) yield* walkBelow(data, start, walk);
}

async function* walkBelow(data: string, start: string, walk: Walk): AsyncGenerator<string> {
  const directory = join(data, textOf(start.slice(0, -1)));
  const resumed = walk.after.startsWith(start) ? walk.after.slice(start.length).replace(/\/.*/s, '/') : '';
  const wanted = walk.prefix.slice(start.length);
  for await (const name of sortedNames(directory, resumed > wanted ? resumed : wanted, undefined, walk.isUncached)) {
    walk.signal.throwIfAborted();
    const key = `${start}${name}`;
    if (!key.startsWith(walk.prefix) || walk.after >= `${start}${AFTER_ALL}`) return;
    if (!name.endsWith('/')) {
      if (key > walk.after && (await isObjectFile(directory, textOf(name)))) yield key;
    } else if (key !== `${UPLOADS}/` && walk.after < `${key}${AFTER_ALL}`) {
      if (!walk.isShallow || walk.after >= key) yield* walkBelow(data, key, walk);
      else if (await hasObjects(join(directory, textOf(name)))) yield key;
    }
  }
}

const isObjectFile = async (directory: string, name: string): Promise<boolean> =>
  !name.endsWith(TEMPORARY) || (await ifPresent(lstat(join(directory, `${name}${META}`)))) !== undefined;

/** Incus keeps directories after their last object is deleted. */
export async function hasObjects(directory: string): Promise<boolean> {
  for await (const entry of (await ifPresent(opendir(directory))) ?? []) {
    if (entry.isDirectory() && (await hasObjects(join(directory, entry.name)))) return true;
    if (entry.isFile() && !isMetaFile(entry.name) && (await isObjectFile(directory, entry.name))) return true;
  }
  return false;
}
