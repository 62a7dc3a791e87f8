import { type FileHandle, open as openNow, rename as renameNow } from 'node:fs/promises';
import { isKilled, keepIfKilled } from './mortal-spawn.js';

export * from 'node:fs/promises';

/** A driver that was killed moves nothing any more: see mortal-spawn.ts. */
export async function rename(from: string, to: string): Promise<void> {
  if (isKilled()) throw new Error('killed');
  await renameNow(from, to);
}

export async function open(...args: Parameters<typeof openNow>): Promise<FileHandle> {
  const file = await openNow(...args);
  keepIfKilled(file);
  return file;
}
