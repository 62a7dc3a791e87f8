import { Fault } from '@incus/base/fault.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { constants, type FileHandle, lstat, open, realpath, type Stats, syncPath } from '@incus/drivers/host/lanes/files.js';

/** File access that follows no links. Tenants cannot create one, but a pool that was recovered or taken over may hold anything. */

export const PIECE_BYTES = 256 * 1024;
/** A block, which is held back for its digest anyway. Each read costs a trip to the lane. */
const READ_BYTES = 1024 * 1024;
const SMALL_BYTES_MAX = 1024 * 1024;

/** Whether the path exists, and no part of it is a link. */
export const isReal = async (path: string): Promise<boolean> => (await ifPresent(realpath(path))) === path;

export interface PlainFile {
  readonly handle: FileHandle;
  readonly stats: Stats;
}

/** Undefined unless it is a regular file. The caller has checked its directory, and closes it. */
export async function openPlain(path: string): Promise<PlainFile | undefined> {
  if ((await ifPresent(lstat(path)))?.isFile() !== true) return undefined;
  const handle = await ifPresent(open(path, constants.O_RDONLY | constants.O_NOFOLLOW));
  try {
    return handle && { handle, stats: await handle.stat() };
  } catch (error) {
    await handle?.close();
    throw error;
  }
}

/** Undefined unless it is a small regular file. */
export async function readSmall(path: string): Promise<string | undefined> {
  const stats = await ifPresent(lstat(path));
  if (stats?.isFile() !== true || stats.size > SMALL_BYTES_MAX) return undefined;
  const handle = await ifPresent(open(path, constants.O_RDONLY | constants.O_NOFOLLOW));
  try {
    return (await handle?.readFile())?.toString();
  } finally {
    await handle?.close();
  }
}

const SPARE_BUFFERS_MAX = 16;
const spareBuffers: Buffer[] = [];

/** Gives back a piece of {@link piecesOf} that nothing uses any more. New buffers cost a download a fifth of its CPU time. */
export function recycle({ buffer }: Buffer): void {
  if (buffer.byteLength === READ_BYTES && spareBuffers.length < SPARE_BUFFERS_MAX) spareBuffers.push(Buffer.from(buffer));
}

export async function* piecesOf(handle: FileHandle, start: number, bytes: number, signal: AbortSignal): AsyncGenerator<Buffer> {
  for (let done = 0; done < bytes;) {
    signal.throwIfAborted();
    const buffer = (bytes - done >= READ_BYTES ? spareBuffers.pop() : undefined) ?? Buffer.allocUnsafe(Math.min(READ_BYTES, bytes - done));
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, start + done);
    if (bytesRead === 0) throw new Fault('internal', 'The file of an object was truncated while it was read');
    done += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

/** Does nothing if the directory has been removed. */
export async function syncDirectory(path: string): Promise<void> {
  await ifPresent(syncPath(path));
}
