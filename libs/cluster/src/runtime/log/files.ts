import { constants, writeSync } from 'node:fs';
import { type FileHandle, open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';

/** A file is there after a power cut only once its directory is synced. */
export async function syncFolder(folder: string): Promise<void> {
  const handle = await open(folder, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** A write may be short without being an error; the next one then says why. */
export async function writeAll(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length;) done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten;
}

/** As {@link writeAll}; this thread does nothing else meanwhile. */
export function writeAllHere({ fd }: FileHandle, bytes: Uint8Array, position: number): void {
  for (let done = 0; done < bytes.length;) done += writeSync(fd, bytes, done, bytes.length - done, position + done);
}

/**
 * Opens a file in which every write is on disk when it is over, as after an fdatasync: one call and one change of threads
 * instead of two.
 */
export function openDurable(path: string, mode: 'present' | 'new'): Promise<FileHandle> {
  const { O_RDWR, O_CREAT, O_TRUNC, O_DSYNC } = constants;
  return open(path, O_RDWR | O_DSYNC | (mode === 'new' ? O_CREAT | O_TRUNC : 0), 0o600);
}

/** Fewer bytes than asked for: the file ends there. */
export async function readUpTo(file: FileHandle, position: number, bytesMax: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(bytesMax);
  let done = 0;
  while (done < bytesMax) {
    const { bytesRead } = await file.read(bytes, done, bytesMax - done, position + done);
    if (bytesRead === 0) break;
    done += bytesRead;
  }
  return bytes.subarray(0, done);
}

/** After a crash at any point the file is whole: the old one or the new one. */
export async function replaceFile(path: string, content: string | Uint8Array): Promise<void> {
  const temporary = `${path}.tmp`;
  const file = await open(temporary, 'w', 0o600);
  try {
    await file.writeFile(content);
    await file.sync();
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  await syncFolder(dirname(path));
}

export async function removeIfThere(path: string): Promise<void> {
  await rm(path, { force: true });
}

/** The disk or the quota is exhausted: what was not written may be written later. */
export const isNoSpace = (error: unknown): boolean => ['ENOSPC', 'EDQUOT'].includes(codeOf(error));

export const isMissing = (error: unknown): boolean => codeOf(error) === 'ENOENT';

/** Not by `instanceof`: what Node throws belongs to another realm where tests run. */
const codeOf = (error: unknown): string =>
  typeof error === 'object' && error !== null && 'code' in error && typeof error.code === 'string' ? error.code : '';

/** Undefined: there is no such file. */
export async function sizeOf(path: string): Promise<number | undefined> {
  try {
    return (await stat(path)).size;
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}
