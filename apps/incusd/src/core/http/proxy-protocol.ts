import type { Server as TlsServer } from 'node:https';
import type { Socket } from 'node:net';
import { listItems } from '@incus/api/values/go-text.js';
import { formatIp, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { clock } from '../clock.js';
import type { ServerConfig } from './cross-site.js';

/**
 * The PROXY protocol, versions 1 and 2: a proxy that passes on connections as they are, TLS included, says first whose they are.
 * https://www.haproxy.org/download/2.8/doc/proxy-protocol.txt
 */
const TEXT_START = Buffer.from('PROXY ');
const TEXT_BYTES_MAX = 107;
const BINARY_START = Buffer.from('0d0a0d0a000d0a515549540a', 'hex');
const BINARY_HEAD_BYTES = 16;
/** Addresses of the families `AF_INET` and `AF_INET6`: how many bytes each has. */
const ADDRESS_BYTES: Readonly<Record<number, number>> = { 1: 4, 2: 16 };

/** A proxy that says nothing for so long is gone. */
const HEADER_MS_MAX = 10_000;

export interface ProxyHeader {
  /** Of the client; undefined where the proxy speaks for itself, or does not know. */
  readonly client: string | undefined;
  readonly bytes: number;
}

/**
 * @param said What has come so far.
 * @returns Undefined when more has to come.
 * @throws Error for a header that breaks off or cannot be read.
 */
export function readProxyHeader(said: Buffer): ProxyHeader | undefined {
  const begins = (start: Buffer): boolean => {
    const length = Math.min(said.length, start.length);
    return said.subarray(0, length).equals(start.subarray(0, length));
  };
  if (begins(BINARY_START)) return said.length < BINARY_HEAD_BYTES ? undefined : binaryHeader(said);
  if (begins(TEXT_START)) return said.length < TEXT_START.length ? undefined : textHeader(said);
  // No header: the proxy has connected for itself.
  return { client: undefined, bytes: 0 };
}

function textHeader(said: Buffer): ProxyHeader | undefined {
  const end = said.subarray(0, TEXT_BYTES_MAX).indexOf('\r\n');
  if (end < 0 && said.length < TEXT_BYTES_MAX) return undefined;
  const [, family = '', source = ''] = said.subarray(0, Math.max(end, 0)).toString('latin1').split(' ');
  const client = parseIp(source);
  if (end < 0 || (family !== 'UNKNOWN' && client === undefined)) throw new Error('the PROXY header is malformed');
  return { client: family === 'UNKNOWN' || client === undefined ? undefined : formatIp(client), bytes: end + 2 };
}

function binaryHeader(said: Buffer): ProxyHeader | undefined {
  const [command, family] = [said.readUInt8(12), said.readUInt8(13) >> 4];
  const bytes = BINARY_HEAD_BYTES + said.readUInt16BE(14);
  if (command >> 4 !== 2) throw new Error('the PROXY header has an unknown version');
  if (said.length < bytes) return undefined;
  const length = ADDRESS_BYTES[family];
  const isLocal = (command & 0xf) === 0;
  if (isLocal || length === undefined) return { client: undefined, bytes };
  if (bytes < BINARY_HEAD_BYTES + 2 * length) throw new Error('the PROXY header is too short for its addresses');
  const address = said.subarray(BINARY_HEAD_BYTES, BINARY_HEAD_BYTES + length);
  const text = length === 4 ? [...address].join('.') : (address.toString('hex').match(/..../g) ?? []).join(':');
  const client = parseIp(text);
  return { client: client && formatIp(client), bytes };
}

/** Both ends of a connection: the same for the socket and for what TLS makes of it. */
const connectionOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  [remoteAddress, remotePort, localAddress, localPort].join(' ');

const clients = new Map<string, string>();

/** Whose connection it is: the client's, also behind a proxy that the operator trusts. IPv4 is shown plain. */
export const clientAddress = (socket: Socket): string =>
  (clients.size === 0 ? undefined : clients.get(connectionOf(socket))) ?? plainAddress(socket.remoteAddress ?? '');

/** IPv4 clients of a dual-stack listener appear as mapped addresses; the contract shows them plain. */
export const plainAddress = (address: string): string => address.replace(/^::ffff:(?=\d+\.)/, '');

/** Whether `core.https_trusted_proxy` names an address. */
export function isTrustedProxy(config: ServerConfig, address: string): boolean {
  const proxies = listItems(config().text('core.https_trusted_proxy'));
  return proxies.some((proxy) => {
    const known = parseIp(proxy);
    return known !== undefined && formatIp(known) === address;
  });
}

/** Lets trusted proxies say whose connections they pass on, before TLS begins. @param isTrusted Asked for every connection. */
export function acceptProxies(server: TlsServer, isTrusted: (address: string) => boolean): void {
  const begin = server.listeners('connection');
  server.removeAllListeners('connection');
  server.on('connection', (socket: Socket) => {
    const proceed = (): void => begin.forEach((listener) => void listener.call(server, socket));
    if (isTrusted(plainAddress(socket.remoteAddress ?? ''))) hearProxy(socket, proceed);
    else proceed();
  });
}

function hearProxy(socket: Socket, proceed: () => void): void {
  let said: Buffer = Buffer.alloc(0);
  const giveUp = (): void => void socket.destroy();
  const timer = clock.after(HEADER_MS_MAX, giveUp);
  socket.once('close', () => clearTimeout(timer));
  const hear = (chunk: Buffer): void => {
    said = Buffer.concat([said, chunk]);
    let header: ProxyHeader | undefined;
    try {
      header = readProxyHeader(said);
    } catch {
      return giveUp(); // there is no HTTP yet in which it could be told
    }
    if (header === undefined) return;
    clearTimeout(timer);
    socket.off('data', hear).off('error', giveUp).pause();
    if (header.client !== undefined) remember(socket, header.client);
    const rest = said.subarray(header.bytes);
    if (rest.length > 0) socket.unshift(rest);
    proceed();
  };
  socket.on('error', giveUp).on('data', hear);
}

function remember(socket: Socket, client: string): void {
  const connection = connectionOf(socket);
  clients.set(connection, client);
  socket.once('close', () => clients.delete(connection));
}
