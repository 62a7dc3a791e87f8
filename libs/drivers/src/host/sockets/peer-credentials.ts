import type { Socket } from 'node:net';
import { libc } from '../libc.js';
import { userNames } from './user-names.js';

const SOL_SOCKET = 1;
const SO_PEERCRED = 17;
/** `struct ucred`: pid, uid and gid, 32 bits each. */
const UCRED_BYTES = 12;
const EBADF = 9;

/** Who made a unix connection, as the kernel noted it then. */
export interface PeerCredentials {
  /** May be another process's by now. 0 when it cannot be seen from here. */
  readonly pid: number;
  readonly uid: number;
}

/** @returns Undefined when there is no connection any more, or none of the kernel's. */
export function credentialsOfPeer(socket: Socket): PeerCredentials | undefined {
  const value = Buffer.alloc(UCRED_BYTES);
  return askAboutPeer(socket, SO_PEERCRED, value) === 0 ? { pid: value.readInt32LE(0), uid: value.readUInt32LE(4) } : undefined;
}

/**
 * Fills `value` with an option of a socket.
 * @returns 0, or the number of the error.
 */
export function askAboutPeer(socket: Socket, option: number, value: Buffer): number {
  const fd = descriptorOf(socket);
  return fd < 0 ? EBADF : libc().getsockopt(fd, SOL_SOCKET, option, value);
}

/** Node hides the descriptor, so this goes by the handle below. @returns -1 when the socket is closed. */
export const descriptorOf = (socket: Socket): number =>
  (socket as { readonly _handle?: { readonly fd?: number } | null })._handle?.fd ?? -1;

/**
 * Sends text over a unix connection and an open file with it. The text must be short, and nothing before it unsent.
 * @returns 0, or the number of the error.
 */
export function sendWithDescriptor(socket: Socket, text: string, descriptor: number): number {
  const fd = descriptorOf(socket);
  return fd < 0 || socket.writableLength > 0 ? EBADF : libc().sendDescriptor(fd, Buffer.from(text), descriptor);
}

/** Lets {@link userOfPeer} name a user of a directory service. Never rejects. */
export async function learnUserOfPeer(socket: Socket): Promise<void> {
  const peer = credentialsOfPeer(socket);
  if (peer !== undefined) await userNames.learn(peer.uid);
}

/**
 * The user at the other end of a unix connection.
 * @returns `uid=N` for a user without a name. Empty when there is no connection any more, or none of the kernel's.
 */
export function userOfPeer(socket: Socket): string {
  const peer = credentialsOfPeer(socket);
  return peer === undefined ? '' : userNames.of(peer.uid);
}
