import type { BigIntStats, Stats } from 'node:fs';
import { open } from 'node:fs/promises';
import { libc } from '../libc.js';
import { errorOf } from './calls.js';
import type { OpenFlags } from './open-flags.js';

export interface ReadResult {
  readonly bytesRead: number;
  readonly buffer: Buffer;
}

/** An open file. It has no `fd`, because its descriptor may be in a lane's process. Methods without a comment are those of Node. */
export interface FileHandle {
  /** A short path below `/proc` that leads to this very file while it is open, also for other processes of root. */
  readonly path: string;
  read(buffer: Buffer, offset: number, length: number, position: number | null): Promise<ReadResult>;
  read(options: { readonly buffer: Buffer; readonly position: number }): Promise<ReadResult>;
  readFile(): Promise<Buffer>;
  write(data: Uint8Array, offset?: number, length?: number, position?: number | null): Promise<{ readonly bytesWritten: number }>;
  writev(parts: readonly Uint8Array[], position?: number): Promise<{ readonly bytesWritten: number }>;
  writeFile(data: string | Uint8Array, encoding?: BufferEncoding): Promise<void>;
  stat(): Promise<Stats>;
  stat(options: { readonly bigint: true }): Promise<BigIntStats>;
  chmod(mode: number): Promise<void>;
  chown(uid: number, gid: number): Promise<void>;
  truncate(size?: number): Promise<void>;
  sync(): Promise<void>;
  datasync(): Promise<void>;
  close(): Promise<void>;
  /** @returns The offset for SEEK_DATA or SEEK_HOLE; `nothing` for ENXIO, `unknown` if the file does not support them. */
  seek(offset: number, whence: number): Promise<number | 'nothing' | 'unknown'>;
  /** Gives the file blocks up to a length without writing them. @returns Whether it worked */
  allocate(bytes: number): Promise<boolean>;
  /** Frees a range, which then reads as zeros. @returns Whether it worked */
  punchHole(at: number, bytes: number): Promise<boolean>;
  /** For requests whose argument holds no pointers. It may be filled. */
  ioctl(request: number, argument: Buffer): Promise<void>;
  /** Gives this process a descriptor, only to pass it to a program. Keep it short: on a silent share even a `close` waits. */
  lend<T>(pass: (fd: number) => T | Promise<T>): Promise<T>;
}

/** For the system disk and the kernel's files. */
export async function openHere(path: string, flags: OpenFlags, mode: number): Promise<FileHandle> {
  const file = await open(path, flags, mode);
  return Object.assign(file, {
    path: `/proc/${process.pid}/fd/${file.fd}`,
    seek: async (offset, whence) => libc().seek(file.fd, offset, whence),
    allocate: (bytes) => libc().allocate(file.fd, bytes),
    punchHole: (at, bytes) => libc().punchHole(file.fd, at, bytes),
    async ioctl(request, argument) {
      const errno = libc().ioctlWith(file.fd, request, argument);
      if (errno !== 0) throw errorOf(errno, { kind: 'ioctl' });
    },
    lend: async (pass) => pass(file.fd),
  } satisfies Partial<FileHandle>);
}
