/**
 * The limits of recorded output. All recordings of an instance share a directory, in which one file has the bytes that they may still write.
 * `native/record.c` follows the same rules for containers, also while no daemon runs.
 */
import { endianness } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { ifPresent } from '../host/files/if-present.js';
import { closeSync, fstatSync, openSync, readSync, writeFileSync, writeSync } from '../host/lanes/blocking.js';
import { constants, mkdir, open, readdir, rm, stat, truncate } from '../host/lanes/files.js';

const MIB = 1024 ** 2;
export const RECORDED = { fileBytes: 16 * MIB, instanceBytes: 64 * MIB, files: 1000 } as const;
/** Ends a file that lacks the rest of the output. */
export const CUT_NOTICE = '\n[incus: the output was cut here, at the limit for recorded output]\n';

const ROOM_FILE = '.room';
const IS_LITTLE_ENDIAN = endianness() === 'LE';

function writeRoom(descriptor: number, bytes: number): void {
  const view = new DataView(new ArrayBuffer(8));
  view.setBigInt64(0, BigInt(bytes), IS_LITTLE_ENDIAN);
  writeSync(descriptor, view, 0, 8, 0);
}

function withRoom<T>(path: string, work: (descriptor: number) => T): T {
  const descriptor = openSync(path, constants.O_RDWR | constants.O_CREAT, 0o600);
  try {
    return work(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

function takeRoom(descriptor: number, wanted: number): number {
  const view = new DataView(new ArrayBuffer(8));
  readSync(descriptor, view, 0, 8, 0);
  const left = Number(view.getBigInt64(0, IS_LITTLE_ENDIAN));
  const taken = Math.max(0, Math.min(wanted, left));
  writeRoom(descriptor, left - taken);
  return taken;
}

/** Frees its space at once, also if a process still has it open. */
export async function removeRecording(path: string): Promise<void> {
  await ifPresent(truncate(path));
  await rm(path, { force: true });
}

/** Deletes the oldest recordings until one more command fits. @returns `room` of its request */
export async function makeRoom(folder: string): Promise<string> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const paths = (await readdir(folder)).filter((name) => name !== ROOM_FILE).map((name) => join(folder, name));
  const found = await Promise.all(paths.map(async (path) => ({ path, stats: await ifPresent(stat(path)) })));
  const newestFirst = found
    .flatMap(({ path, stats }) => (stats ? [{ path, stats }] : []))
    .sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs);
  let [keptBytes, keptFiles] = [0, 0];
  for (const { path, stats } of newestFirst) {
    // Without the notices, so that the two full files of the last command stay.
    const bytes = Math.min(stats.size, stats.size === RECORDED.fileBytes + CUT_NOTICE.length ? RECORDED.fileBytes : Infinity);
    if (keptFiles + 2 >= RECORDED.files || keptBytes + bytes + 2 * RECORDED.fileBytes > RECORDED.instanceBytes) await removeRecording(path);
    else [keptBytes, keptFiles] = [keptBytes + bytes, keptFiles + 1];
  }
  const room = join(folder, ROOM_FILE);
  withRoom(room, (descriptor) => writeRoom(descriptor, RECORDED.instanceBytes - keptBytes));
  return room;
}

/** Appends to a recording within the limits, and drops the rest. @param room Undefined: the file keeps nothing, as /dev/null. */
export function recordingTo(path: string, room: string | undefined): Writable {
  const file = openSync(path, 'a', 0o600);
  let [left, isCut] = [RECORDED.fileBytes as number, false];
  const append = (chunk: Buffer): void => {
    if (room === undefined || isCut || fstatSync(file).nlink === 0) return;
    const kept = withRoom(room, (descriptor) => takeRoom(descriptor, Math.min(chunk.length, left)));
    [left, isCut] = [left - kept, kept < chunk.length];
    writeFileSync(file, chunk.subarray(0, kept));
    if (isCut) writeFileSync(file, CUT_NOTICE);
  };
  return new Writable({
    write(chunk: Buffer, _encoding, done): void {
      try {
        append(chunk);
      } catch (error) {
        return done(error as Error);
      }
      done();
    },
    destroy(error, done): void {
      closeSync(file);
      done(error);
    },
  });
}

/** Whether a recording lacks output. One that is gone lacks all of it. */
export async function isCut(path: string): Promise<boolean> {
  const handle = await ifPresent(open(path, 'r'));
  if (handle === undefined) return true;
  try {
    const position = Math.max(0, (await handle.stat()).size - CUT_NOTICE.length);
    return (await handle.read({ buffer: Buffer.alloc(CUT_NOTICE.length), position })).buffer.toString() === CUT_NOTICE;
  } finally {
    await handle.close();
  }
}
