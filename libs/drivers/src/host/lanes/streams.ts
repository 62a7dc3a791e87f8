/** Node's file streams, on files that their lane opens. */
import * as fs from 'node:fs';
import { callbackify } from 'node:util';
import { type FileHandle, open } from './files.js';
import type { OpenFlags } from './open-flags.js';

/** A stream wants a number, and only hands it back. */
const UNUSED_FD = 2 ** 31 - 1;

interface StreamOptions {
  readonly flags?: Exclude<OpenFlags, number>;
  readonly start?: number;
  readonly highWaterMark?: number;
  readonly signal?: AbortSignal | undefined;
}

type Done = (error: unknown, count?: number, data?: unknown) => void;

function report(counted: Promise<{ readonly bytesRead: number } | { readonly bytesWritten: number }>, data: unknown, done: Done): void {
  callbackify(() => counted)((error, result) =>
    error ? done(error) : done(null, 'bytesRead' in result ? result.bytesRead : result.bytesWritten, data),
  );
}

function callsOfOneFile() {
  let file: FileHandle;
  return {
    open: callbackify(async (path: string, flags: OpenFlags, mode: number) => {
      file = await open(path, flags, mode);
      return UNUSED_FD;
    }),
    read: (_fd: number, buffer: Buffer, offset: number, length: number, position: number | undefined, done: Done) =>
      report(file.read(buffer, offset, length, position ?? null), buffer, done),
    write: (_fd: number, data: Buffer, offset: number, length: number, position: number | undefined, done: Done) =>
      report(file.write(data, offset, length, position), data, done),
    writev: (_fd: number, parts: Buffer[], position: number | undefined, done: Done) => report(file.writev(parts, position), parts, done),
    fsync: callbackify((_fd: number) => file.sync()),
    close: callbackify((_fd: number) => file.close()),
  };
}

export const createReadStream = (path: string, options: StreamOptions & { readonly end?: number } = {}): fs.ReadStream =>
  fs.createReadStream(path, { ...options, fs: callsOfOneFile() });

export const createWriteStream = (
  path: string,
  options: StreamOptions & { readonly mode?: number; readonly flush?: boolean } = {},
): fs.WriteStream => fs.createWriteStream(path, { ...options, fs: callsOfOneFile() });
