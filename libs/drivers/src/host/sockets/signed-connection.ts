import { type Server, Socket } from 'node:net';
import { getSystemErrorName } from 'node:util';
import { constants } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { parseIp } from '@incus/api/values/address.js';
import { libc } from '../libc.js';
import { closeSync, readFileSync } from '../lanes/blocking.js';

/** Connections whose packets carry a signature (RFC 2385): both ends need the same password. Node has no words for them. */

const FAMILIES = { 4: 2, 6: 10 } as const;
const CONNECT_POLL_MS = 50;
const IPPROTO_TCP = 6;
const TCP_MD5SIG = 14;
export const PASSWORD_BYTES_MAX = 80;

/** `struct sockaddr_in` or `sockaddr_in6`. @param isMapped An IPv4 address as sockets for both families have it. */
function socketAddress(host: string, port: number, isMapped = false): Buffer {
  const ip = parseIp(host.replace(/%.*/, ''));
  if (ip === undefined) throw new Fault('invalid', `Not an address: ${host}`);
  const isShort = ip.family === 4 && !isMapped;
  const address = Buffer.alloc(isShort ? 16 : 28);
  new Uint16Array(address.buffer, address.byteOffset, 1)[0] = FAMILIES[isShort ? 4 : 6];
  address.writeUInt16BE(port, 2);
  if (isShort) address.set(ip.bytes, 4);
  else if (ip.family === 4) address.set([0xff, 0xff, ...ip.bytes], 18);
  else address.set(ip.bytes, 8);
  return address;
}

/** `struct tcp_md5sig`: the neighbour's address in 128 bytes, the password's length and the password. */
function setPassword(fd: number, neighbour: Buffer, password: string): void {
  const key = Buffer.from(password);
  if (key.length > PASSWORD_BYTES_MAX) throw new Fault('invalid', `A BGP password has at most ${PASSWORD_BYTES_MAX} bytes`);
  const request = Buffer.alloc(128 + 8 + PASSWORD_BYTES_MAX);
  neighbour.copy(request);
  new Uint16Array(request.buffer, request.byteOffset + 130, 1)[0] = key.length;
  key.copy(request, 136);
  const error = libc().setsockopt(fd, IPPROTO_TCP, TCP_MD5SIG, request);
  if (error !== 0)
    throw new Fault('internal', `The kernel of this host cannot sign connections (TCP_MD5SIG): ${getSystemErrorName(-error)}`);
}

/**
 * From now on the server takes connections of the neighbour only with the password.
 * @param password Empty: removes the password that was set. @throws Fault
 */
export function signConnection(server: Server, neighbour: string, password: string): void {
  const { fd } = (server as unknown as { readonly _handle: { readonly fd: number } })._handle;
  const bound = server.address();
  const isMapped = typeof bound === 'object' && bound?.family === 'IPv6';
  // An IPv6 neighbour cannot reach an IPv4 listener, which would refuse its address.
  if (!isMapped && neighbour.includes(':')) return;
  setPassword(fd, socketAddress(neighbour, 0, isMapped), password);
}

interface Target {
  readonly host: string;
  readonly port: number;
  readonly timeoutMs: number;
}

/** @throws Fault `internal`; a wrong password looks as if nobody answered. */
export async function signedConnection({ host, port, timeoutMs }: Target, password: string): Promise<Socket> {
  const address = socketAddress(host, port);
  // A link-local address names its interface, whose index goes into `sin6_scope_id`.
  const link = host.split('%')[1];
  if (link !== undefined)
    address.set(new Uint8Array(Uint32Array.of(Number(readFileSync(`/sys/class/net/${link}/ifindex`, 'utf8'))).buffer), 24);
  const fd = libc().openStream(address.length === 16 ? FAMILIES[4] : FAMILIES[6]);
  if (fd < 0) throw new Fault('internal', 'Cannot open a socket');
  try {
    setPassword(fd, socketAddress(host, 0), password);
    if (!(await connects(fd, address, timeoutMs))) throw new Fault('internal', `${host} does not answer, or has another password`);
    return new Socket({ fd, readable: true, writable: true });
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

/** Polls: a few silent neighbours would otherwise take all threads of Node's pool. */
async function connects(fd: number, address: Buffer, timeoutMs: number): Promise<boolean> {
  const { EINPROGRESS, EALREADY } = constants.errno;
  for (const untilMs = performance.now() + timeoutMs; ; await pause(CONNECT_POLL_MS)) {
    const error = libc().connectStream(fd, address);
    if ((error !== EINPROGRESS && error !== EALREADY) || performance.now() >= untilMs) return error === 0;
  }
}
