/** Changes of files that can be sent to a lane together. */
import * as fs from 'node:fs/promises';
import type { Call, ErrorCode } from './calls.js';
import { lanes } from './lanes.js';
import { numberOfFlags, type OpenFlags } from './open-flags.js';

export interface FileChange {
  readonly call: Call;
  /** The path that decides the lane, and how it is used. */
  readonly place: Parameters<typeof lanes.of>;
  /** The same where there is no lane. */
  readonly direct: () => Promise<unknown>;
}

export interface WriteOptions {
  readonly mode?: number;
  readonly flag?: OpenFlags;
  readonly flush?: boolean;
  readonly encoding?: BufferEncoding;
}

const microseconds = (time: number | Date): number => Math.round(typeof time === 'number' ? time * 1e6 : time.getTime() * 1000);

/** With the arguments of `node:fs`. */
export const change = {
  mkdir: (path: string, { recursive = false, mode = 0o777 } = {}): FileChange => ({
    call: { kind: recursive ? 'mkdirParents' : 'mkdir', path, numbers: [mode] },
    place: [path, recursive ? 'file' : 'entry'],
    direct: () => fs.mkdir(path, { recursive, mode }),
  }),
  rmdir: (path: string): FileChange => ({ call: { kind: 'rmdir', path }, place: [path, 'entry'], direct: () => fs.rmdir(path) }),
  unlink: (path: string): FileChange => ({ call: { kind: 'unlink', path }, place: [path, 'entry'], direct: () => fs.unlink(path) }),
  rm: (path: string, { recursive = false, force = false } = {}): FileChange => ({
    call: { kind: recursive ? 'rm' : 'unlink', path, tolerated: force ? 'ENOENT' : undefined },
    place: [path, 'entry'],
    direct: () => fs.rm(path, { recursive, force }),
  }),
  rename: (from: string, to: string): FileChange => ({
    call: { kind: 'rename', path: from, data: to },
    place: [to, 'entry'],
    direct: () => fs.rename(from, to),
  }),
  symlink: (target: string, path: string): FileChange => ({
    call: { kind: 'symlink', path: target, data: path },
    place: [path, 'entry'],
    direct: () => fs.symlink(target, path),
  }),
  link: (existing: string, path: string): FileChange => ({
    call: { kind: 'link', path: existing, data: path },
    place: [path, 'entry'],
    direct: () => fs.link(existing, path),
  }),
  chmod: (path: string, mode: number): FileChange => ({
    call: { kind: 'chmod', path, numbers: [mode] },
    place: [path],
    direct: () => fs.chmod(path, mode),
  }),
  chown: (path: string, uid: number, gid: number): FileChange => ({
    call: { kind: 'chown', path, numbers: [uid, gid] },
    place: [path],
    direct: () => fs.chown(path, uid, gid),
  }),
  lchown: (path: string, uid: number, gid: number): FileChange => ({
    call: { kind: 'lchown', path, numbers: [uid, gid] },
    place: [path, 'entry'],
    direct: () => fs.lchown(path, uid, gid),
  }),
  utimes: (path: string, accessed: number | Date, modified: number | Date): FileChange => ({
    call: { kind: 'utime', path, numbers: [microseconds(accessed), microseconds(modified)] },
    place: [path],
    direct: () => fs.utimes(path, accessed, modified),
  }),
  truncate: (path: string, size = 0): FileChange => ({
    call: { kind: 'truncate', path, numbers: [size] },
    place: [path],
    direct: () => fs.truncate(path, size),
  }),
  writeFile: (
    path: string,
    content: string | Uint8Array,
    { mode = 0o666, flag = 'w', flush = false, encoding }: WriteOptions = {},
  ): FileChange => {
    const data = typeof content === 'string' && encoding !== undefined ? Buffer.from(content, encoding) : content;
    return {
      call: { kind: 'writeFile', path, data, numbers: [numberOfFlags(flag), mode, Number(flush)] },
      place: [path, 'content'],
      direct: () => fs.writeFile(path, data, { mode, flag, flush }),
    };
  },
  /** Writes a file, or the entries of a directory, to the disk. */
  sync: (path: string): FileChange => ({
    call: { kind: 'syncPath', path },
    place: [path, 'content'],
    async direct() {
      const file = await fs.open(path, 'r');
      try {
        await file.sync();
      } finally {
        await file.close();
      }
    },
  }),
};

/** The step continues after this error. */
export const tolerating = (tolerated: ErrorCode, { call, ...rest }: FileChange): FileChange => ({ ...rest, call: { ...call, tolerated } });

/**
 * Makes changes in order, until one fails. They must be on one disk. The lane gets them in one message, and refuses either all or none.
 */
export const runStep = (...changes: readonly FileChange[]): Promise<void> => send(changes, false);

/** As {@link runStep}, but never refused: for changes that must follow one that has taken effect, such as a program's. */
export const completeStep = (...changes: readonly FileChange[]): Promise<void> => send(changes, true);

async function send(changes: readonly FileChange[], mustRun: boolean): Promise<void> {
  const lane = changes[0] && (await lanes.of(...changes[0].place));
  if (lane === undefined) return runDirectly(changes);
  await lane.run(
    changes.map(({ call }) => call),
    { mustRun },
  );
  for (const { call, place } of changes) if (call.kind === 'symlink' || call.kind === 'rename') lanes.forgetLink(place[0]);
}

async function runDirectly(changes: readonly FileChange[]): Promise<void> {
  for (const { call, direct } of changes) {
    await direct().catch((error: NodeJS.ErrnoException) => {
      if (call.tolerated === undefined || error.code !== call.tolerated) throw error;
    });
  }
}
