import { closeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { endianness } from 'node:os';

type Koffi = typeof import('koffi');

/** Calls of the system that Node does not have. */
export interface Libc {
  /** Fills `value`. @returns 0, or the number of the error. */
  getsockopt(fd: number, level: number, name: number, value: Buffer): number;
  /** @returns 0, or the number of the error. */
  setsockopt(fd: number, level: number, name: number, value: Buffer): number;
  /** @returns The `struct sockaddr` that a socket is bound to; undefined for a descriptor of something else. */
  socketName(fd: number): Buffer | undefined;
  /** A stream socket of the family that never blocks. @returns A descriptor, or -1 when it failed. */
  openStream(family: number): number;
  /** Begins to connect, or tells how far that is. @returns 0, or the number of the error. */
  connectStream(fd: number, address: Buffer): number;
  /** Of the requests without an argument. @returns A descriptor or a number, or -1 when it failed. */
  ioctl(fd: number, request: number): number;
  /** Of the requests with a structure, which it may fill. @returns 0, or the number of the error. */
  ioctlWith(fd: number, request: number, argument: Buffer): number;
  /** @returns Where the next part of that kind begins: `nothing` when there is none, `unknown` when the file cannot tell. */
  seek(fd: number, offset: number, whence: number): number | 'nothing' | 'unknown';
  /** @returns Another descriptor of the same file or socket, or -1 when it failed. */
  duplicate(fd: number): number;
  /** Copies a descriptor of a different process into this one. @returns The copy, or the negated number of the error. */
  takeDescriptor(pid: number, fd: number): number;
  /** For another process: whoever reads or writes through this descriptor waits. */
  setBlocking(fd: number): void;
  /**
   * Sends one datagram to a unix socket; a path that begins with `@` is an abstract address.
   * @param descriptor An open file to send with it. @returns 0, or the number of the error.
   */
  sendDatagram(path: string, text: string, descriptor?: number): number;
  /** Sends bytes over a connected unix socket and an open file with them. @returns 0, or the number of the error. */
  sendDescriptor(socket: number, message: Buffer, descriptor: number): number;
  /** Gives all threads of a process one new core scheduling group. @returns 0, or the number of the error. */
  createCoreGroup(pid: number): number;
  /** Ends this process at once. `process.exit` waits for the threads of the pool, also for one that waits for a silent disk. */
  exitNow(status: number): void;
  /** Gives a file blocks up to a length without writing them, in a thread of its own. @returns Whether it worked. */
  allocate(fd: number, bytes: number): Promise<boolean>;
  /** Frees a range of a file, which then reads as zeros, in a thread of its own. @returns Whether it worked. */
  punchHole(fd: number, at: number, bytes: number): Promise<boolean>;
  /** Gives a file blocks behind its end, which keeps its length. @returns Whether it worked. */
  allocateAhead(fd: number, length: number, bytes: number): boolean;
  /** Whether a file of the kernel has signalled a change since this was last asked. */
  hasEvent(fd: number): boolean;
  /** Returns the free pages in the middle of the C heap to the system. `free` returns only those at its end. */
  trimHeap(): void;
}

const AF_UNIX = 1;
const SOCKADDR_BYTES = 128;
const SOCK_STREAM = 1;
const SOCK_DGRAM = 2;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o2000000;
const MSG_NOSIGNAL = 0x4000;
const F_DUPFD_CLOEXEC = 1030;
const F_SETFL = 4;
const EMSGSIZE = 90;
const POLLPRI = 2;
const ENXIO = 6;
/** The same on all architectures. glibc has functions for them only since 2.36. */
const [SYS_PIDFD_OPEN, SYS_PIDFD_GETFD] = [434, 438];
const [PR_SCHED_CORE, PR_SCHED_CORE_CREATE, PR_SCHED_CORE_SCOPE_THREAD_GROUP] = [62, 1, 1];
const FALLOC_FL_KEEP_SIZE = 1;
const FALLOC_FL_PUNCH_HOLE = 2;

let bound: Libc | undefined;

/** Loading takes about 8 ms and 3 MB, so it waits for the first question. Symbols come from the process: it has libc loaded. */
export function libc(): Libc {
  if (bound !== undefined) return bound;
  const koffi = createRequire(import.meta.url)('koffi') as Koffi;
  const self = koffi.load(null);
  const getsockopt = self.func('getsockopt', 'int', ['int', 'int', 'int', koffi.out('uint8_t *'), koffi.inout('uint32_t *')]);
  const setsockopt = self.func('setsockopt', 'int', ['int', 'int', 'int', 'uint8_t *', 'uint32_t']);
  const connect = self.func('connect', 'int', ['int', 'uint8_t *', 'uint32_t']);
  const ioctl = self.func('int ioctl(int fd, unsigned long request, ...)');
  const lseek = self.func('lseek', 'int64_t', ['int', 'int64_t', 'int']);
  const fcntl = self.func('int fcntl(int fd, int command, ...)');
  const syscall = self.func('long syscall(long number, ...)');
  const socket = self.func('socket', 'int', ['int', 'int', 'int']);
  const getsockname = self.func('getsockname', 'int', ['int', koffi.out('uint8_t *'), koffi.inout('uint32_t *')]);
  const part = koffi.struct({ base: 'uint8_t *', length: 'size_t' });
  const header = koffi.struct({
    ...{ name: 'uint8_t *', nameLength: 'uint32_t', parts: koffi.pointer(part), partCount: 'size_t' },
    ...{ control: 'uint8_t *', controlLength: 'size_t', flags: 'int' },
  });
  const sendmsg = self.func('sendmsg', 'long', ['int', koffi.pointer(header), 'int']);
  const prctl = self.func('prctl', 'int', ['int', 'long', 'long', 'long', 'long']);
  const exitNow = self.func('_exit', 'void', ['int']);
  const poll = self.func('poll', 'int', ['int32_t *', 'unsigned long', 'int']);
  const allocate = self.func('fallocate', 'int', ['int', 'int', 'int64_t', 'int64_t']);
  const inThread = (call: typeof allocate, ...values: unknown[]): Promise<boolean> =>
    new Promise((resolve) => call.async(...values, (error: unknown, result: number) => resolve(error === null && result === 0)));
  bound = {
    allocate: (fd, bytes) => inThread(allocate, fd, 0, 0, bytes),
    punchHole: (fd, at, bytes) => inThread(allocate, fd, FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE, at, bytes),
    allocateAhead: (fd, length, bytes) => allocate(fd, FALLOC_FL_KEEP_SIZE, length, bytes) === 0,
    hasEvent: (fd) => poll(Int32Array.of(fd, endianness() === 'LE' ? POLLPRI : POLLPRI << 16), 1, 0) !== 0,
    trimHeap: () => void self.func('malloc_trim', 'int', ['size_t'])(0),
    createCoreGroup: (pid) =>
      prctl(PR_SCHED_CORE, PR_SCHED_CORE_CREATE, pid, PR_SCHED_CORE_SCOPE_THREAD_GROUP, 0) === 0 ? 0 : koffi.errno(),
    exitNow: (status) => void exitNow(status),
    getsockopt: (fd, level, name, value) => (getsockopt(fd, level, name, value, [value.length]) === 0 ? 0 : koffi.errno()),
    setsockopt: (fd, level, name, value) => (setsockopt(fd, level, name, value, value.length) === 0 ? 0 : koffi.errno()),
    socketName: (fd) => {
      const name = Buffer.alloc(SOCKADDR_BYTES);
      return getsockname(fd, name, [name.length]) === 0 ? name : undefined;
    },
    openStream: (family) => socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0) as number,
    connectStream: (fd, address) => (connect(fd, address, address.length) === 0 ? 0 : koffi.errno()),
    ioctl: (fd, request) => ioctl(fd, request) as number,
    ioctlWith: (fd, request, argument) => (ioctl(fd, request, 'uint8_t *', argument) === 0 ? 0 : koffi.errno()),
    seek: (fd, offset, whence) => {
      const found = Number(lseek(fd, offset, whence));
      if (found >= 0) return found;
      return koffi.errno() === ENXIO ? 'nothing' : 'unknown';
    },
    duplicate: (fd) => fcntl(fd, F_DUPFD_CLOEXEC, 'int', 0) as number,
    takeDescriptor: (pid, fd) => {
      const owner = syscall(SYS_PIDFD_OPEN, 'int', pid, 'int', 0) as number;
      if (owner < 0) return -koffi.errno();
      const copy = syscall(SYS_PIDFD_GETFD, 'int', owner, 'int', fd, 'int', 0) as number;
      const result = copy < 0 ? -koffi.errno() : copy;
      closeSync(owner);
      return result;
    },
    setBlocking: (fd) => void fcntl(fd, F_SETFL, 'int', 0),
    sendDatagram: (path, text, descriptor) => {
      const fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) as number;
      if (fd < 0) return koffi.errno();
      try {
        const [message, name] = [Buffer.from(text), unixAddress(path)];
        const control = descriptor === undefined ? null : descriptorMessage(descriptor);
        const parts = { base: message, length: message.length };
        const whole = { name, nameLength: name.length, parts, partCount: 1, control, controlLength: control?.length ?? 0, flags: 0 };
        return sendmsg(fd, whole, MSG_NOSIGNAL) < 0 ? koffi.errno() : 0;
      } finally {
        closeSync(fd);
      }
    },
    sendDescriptor: (socket, message, descriptor) => {
      const control = descriptorMessage(descriptor);
      const parts = { base: message, length: message.length };
      const whole = { name: null, nameLength: 0, parts, partCount: 1, control, controlLength: control.length, flags: 0 };
      const sent = sendmsg(socket, whole, MSG_NOSIGNAL) as number;
      if (sent < 0) return koffi.errno();
      return sent === message.length ? 0 : EMSGSIZE;
    },
  };
  return bound;
}

/** `struct sockaddr_un`: the family in two bytes, then the path. */
function unixAddress(path: string): Buffer {
  const family = Buffer.from(endianness() === 'LE' ? [AF_UNIX, 0] : [0, AF_UNIX]);
  const isAbstract = path.startsWith('@');
  return Buffer.concat([family, Buffer.from(isAbstract ? `\0${path.slice(1)}` : `${path}\0`)]);
}

/** `struct cmsghdr` with one descriptor: its length in eight bytes, SOL_SOCKET, SCM_RIGHTS, then the descriptor and padding. */
function descriptorMessage(descriptor: number): Buffer {
  const numbers = new Int32Array([0, 0, 1, 1, descriptor, 0]);
  numbers[endianness() === 'LE' ? 0 : 1] = 20;
  return Buffer.from(numbers.buffer);
}
