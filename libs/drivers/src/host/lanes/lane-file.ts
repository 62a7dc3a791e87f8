import { type BigIntStats, close, constants as fileConstants, open, readFileSync, type Stats } from 'node:fs';
import { constants } from 'node:os';
import { promisify } from 'node:util';
import { libc } from '../libc.js';
import { type Answer, type Call, type CallKind, errorOf } from './calls.js';
import type { FileHandle, ReadResult } from './file-handle.js';
import { type Helper, isLaneFault, type Lane } from './lane.js';
import { changesFile, numberOfFlags, type OpenFlags } from './open-flags.js';
import { decodeStats } from './results.js';

const CHUNK_BYTES = 256 * 1024;
/** FALLOC_FL_KEEP_SIZE and FALLOC_FL_PUNCH_HOLE. */
const PUNCH_HOLE = 3;
const SEEK_SET = 0;
const OWN_POSITION = -1;

interface Descriptor {
  readonly lane: Lane;
  readonly helper: Helper;
  readonly fd: number;
}

const pathOf = ({ helper, fd }: Descriptor): string => `/proc/${helper.pid}/fd/${fd}`;

async function closeInLane(descriptor: Descriptor): Promise<void> {
  const { lane, helper, fd } = descriptor;
  lane.openFiles.delete(pathOf(descriptor));
  await lane.run([{ kind: 'close', numbers: [fd] }], { helper });
}

/** Ignores a failed close, because the file has no user any more. */
const discard = (descriptor: Descriptor): void => void Promise.allSettled([closeInLane(descriptor)]);

/** As Node does: a forgotten file would keep its volume mounted. */
const forgotten = new FinalizationRegistry(discard);

/** The file system lacks the feature, or the caller's other way meets the same error. */
function unsupported(error: unknown): undefined {
  if (isLaneFault(error)) throw error;
  return undefined;
}

/** A file that a lane's process has open. */
export class LaneFile implements FileHandle {
  readonly path: string;
  private readonly pending = new Set<Promise<unknown>>();
  private closing: Promise<void> | undefined;

  private constructor(private readonly descriptor: Descriptor) {
    this.path = pathOf(descriptor);
    descriptor.lane.openFiles.add(this.path);
    forgotten.register(this, descriptor, this);
  }

  static async open(lane: Lane, path: string, flags: OpenFlags, mode = 0): Promise<LaneFile> {
    const onLateAnswer = changesFile(flags) ? undefined : ({ value }: Answer, helper: Helper) => discard({ lane, helper, fd: value });
    const { value, helper } = await lane.run([{ kind: 'open', path, numbers: [numberOfFlags(flags), mode] }], { onLateAnswer });
    return new LaneFile({ lane, helper, fd: value });
  }

  async read(
    buffer: Buffer | { readonly buffer: Buffer; readonly position: number },
    offset = 0,
    length = 0,
    position: number | null = null,
  ): Promise<ReadResult> {
    if (!Buffer.isBuffer(buffer)) return this.read(buffer.buffer, 0, buffer.buffer.length, buffer.position);
    const into = buffer.subarray(offset, offset + length);
    return { buffer, bytesRead: (await this.call('read', [into.length, position ?? OWN_POSITION], { into })).value };
  }

  async readFile(): Promise<Buffer> {
    const chunks: Buffer[] = [];
    for (;;) {
      const { output } = await this.call('read', [CHUNK_BYTES, OWN_POSITION]);
      if (output.length === 0) return Buffer.concat(chunks);
      chunks.push(output);
    }
  }

  /** @returns The next entries of a directory, encoded; undefined at its end */
  async nextEntries(): Promise<Buffer | undefined> {
    const { value, output } = await this.call('getdents');
    return value === 0 ? undefined : output;
  }

  async write(data: Uint8Array, offset = 0, length = data.length - offset, position?: number | null): Promise<{ bytesWritten: number }> {
    const { value } = await this.call('write', [position ?? OWN_POSITION], { data: data.subarray(offset, offset + length) });
    return { bytesWritten: value };
  }

  writev(parts: readonly Uint8Array[], position?: number): Promise<{ bytesWritten: number }> {
    return this.write(Buffer.concat(parts), 0, undefined, position);
  }

  async writeFile(data: string | Uint8Array, encoding?: BufferEncoding): Promise<void> {
    const bytes = typeof data === 'string' ? Buffer.from(data, encoding) : data;
    for (let done = 0; done < bytes.length;) done += (await this.write(bytes, done)).bytesWritten;
  }

  stat(): Promise<Stats>;
  stat(options: { readonly bigint: true }): Promise<BigIntStats>;
  async stat(options?: { readonly bigint: true }): Promise<Stats | BigIntStats> {
    return decodeStats((await this.call('fstat')).output, options);
  }

  async chmod(mode: number): Promise<void> {
    await this.call('fchmod', [mode]);
  }

  async chown(uid: number, gid: number): Promise<void> {
    await this.call('fchown', [uid, gid]);
  }

  async truncate(size = 0): Promise<void> {
    await this.call('ftruncate', [size]);
  }

  async sync(): Promise<void> {
    await this.call('fsync');
  }

  async datasync(): Promise<void> {
    await this.call('fdatasync');
  }

  /** Takes the exclusive lock, which ends with the file or its process. @returns False if it is taken */
  async tryLock(): Promise<boolean> {
    return (await this.call('flock', [], { tolerated: 'EAGAIN' })).value === 0;
  }

  async seek(offset: number, whence: number): Promise<number | 'nothing' | 'unknown'> {
    const found = await this.call('lseek', [offset, whence], { tolerated: 'ENXIO' }).catch(unsupported);
    if (found === undefined) return 'unknown';
    return found.value < 0 ? 'nothing' : found.value;
  }

  allocate(bytes: number): Promise<boolean> {
    return this.fallocate(0, 0, bytes);
  }

  punchHole(at: number, bytes: number): Promise<boolean> {
    return this.fallocate(PUNCH_HOLE, at, bytes);
  }

  async ioctl(request: number, argument: Buffer): Promise<void> {
    await this.call('ioctl', [request], { data: argument, into: argument });
  }

  async lend<T>(pass: (fd: number) => T | Promise<T>): Promise<T> {
    const copy = await this.copy();
    try {
      return await pass(copy);
    } finally {
      await promisify(close)(copy);
    }
  }

  /** Waits for the other calls: the next file gets the same number. */
  close(): Promise<void> {
    forgotten.unregister(this);
    return (this.closing ??= Promise.allSettled(this.pending).then(() => closeInLane(this.descriptor)));
  }

  private async copy(): Promise<number> {
    const { helper, fd } = this.descriptor;
    if (this.closing !== undefined || helper.hasEnded) throw errorOf(constants.errno.EBADF, { kind: 'open', path: this.path });
    const taken = libc().takeDescriptor(helper.pid, fd);
    if (taken >= 0) return taken;
    // With kernel.yama.ptrace_scope=3 not even root may take it.
    const [, position, flags = ''] = /^pos:\s+(\d+)\nflags:\s+(\d+)/.exec(readFileSync(`/proc/${helper.pid}/fdinfo/${fd}`, 'utf8')) ?? [];
    const reopened = await promisify(open)(this.path, Number.parseInt(flags, 8) & ~fileConstants.O_NOFOLLOW);
    libc().seek(reopened, Number(position), SEEK_SET);
    return reopened;
  }

  private async fallocate(mode: number, at: number, bytes: number): Promise<boolean> {
    return (await this.call('fallocate', [at, bytes], { data: Uint8Array.of(mode) }).catch(unsupported)) !== undefined;
  }

  private async call(
    kind: CallKind,
    numbers: readonly number[] = [],
    { into, ...rest }: Pick<Call, 'data' | 'tolerated'> & { readonly into?: Buffer } = {},
  ): Promise<Answer> {
    if (this.closing !== undefined) throw errorOf(constants.errno.EBADF, { kind });
    const { lane, helper, fd } = this.descriptor;
    const answer = lane.run([{ kind, numbers: [fd, ...numbers], ...rest }], { helper, into });
    this.pending.add(answer);
    try {
      return await answer;
    } finally {
      this.pending.delete(answer);
    }
  }
}
