import type { Socket } from 'node:net';
import { libc } from '../libc.js';
import { askAboutPeer, credentialsOfPeer } from '../sockets/peer-credentials.js';
import { closeSync, fstatSync, openSync, readFileSync, readlinkSync } from '../lanes/blocking.js';

/** Linux 6.5: a descriptor of the very process that connected. */
const SO_PEERPIDFD = 77;
const ENOPROTOOPT = 92;
/** `_IO(0xb7, 2)`: a descriptor of the namespace around this one. */
const NS_GET_PARENT = 0xb702;
/** The kernel nests 32 at most. */
const DEPTH_MAX = 32;

/** The process at the other end of a unix connection. */
export interface PeerProcess {
  readonly uid: number;
  /** Its pid namespace and those around it, innermost first, without ours. Empty for a process in ours. */
  readonly pidNamespaces: readonly string[];
}

/** Pid namespace of a process, as a word that no other living namespace has. @throws Error when the process is gone. */
export const pidNamespaceOf = (pid: number | 'self'): string => {
  const link = readlinkSync(`/proc/${pid}/ns/pid`);
  return /\d+/.exec(link)?.[0] ?? link;
};

/**
 * Where the process that made a connection is.
 *
 * Its number may have passed to another process since then, which may be in another container: the descriptor that the
 * kernel keeps for the connection tells whether that happened. Kernels before 6.5 have none; there, all numbers would have
 * to be used up between the connection and this question.
 * @returns Undefined when the process has ended, or cannot be seen.
 */
export function peerProcess(socket: Socket): PeerProcess | undefined {
  const peer = credentialsOfPeer(socket);
  if (peer === undefined || peer.pid <= 0) return undefined;
  const descriptor = Buffer.alloc(4);
  const error = askAboutPeer(socket, SO_PEERPIDFD, descriptor);
  if (error !== 0 && error !== ENOPROTOOPT) return undefined;
  const pidfd = error === 0 ? descriptor.readInt32LE(0) : undefined;
  try {
    const pidNamespaces = namespacesAround(peer.pid);
    // Alive after its namespace was opened: it was this process's.
    if (pidfd !== undefined && pidBehind(pidfd) !== peer.pid) return undefined;
    return { uid: peer.uid, pidNamespaces };
  } catch (cause) {
    if (isGone(cause)) return undefined;
    throw cause;
  } finally {
    if (pidfd !== undefined) closeSync(pidfd);
  }
}

function namespacesAround(pid: number): string[] {
  const ours = pidNamespaceOf('self');
  const found: string[] = [];
  let fd = openSync(`/proc/${pid}/ns/pid`, 'r');
  try {
    while (found.length < DEPTH_MAX) {
      const namespace = String(fstatSync(fd).ino);
      if (namespace === ours) break;
      found.push(namespace);
      const parent = libc().ioctl(fd, NS_GET_PARENT);
      // Not ours to know: it is outside of our own.
      if (parent < 0) break;
      closeSync(fd);
      fd = parent;
    }
    return found;
  } finally {
    closeSync(fd);
  }
}

/** -1 when the process has ended. */
const pidBehind = (pidfd: number): number => Number(/^Pid:\s+(-?\d+)$/m.exec(readFileSync(`/proc/self/fdinfo/${pidfd}`, 'utf8'))?.[1]);

const isGone = (error: unknown): boolean => ['ENOENT', 'ESRCH', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '');
