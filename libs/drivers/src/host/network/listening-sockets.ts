import { SocketAddress } from 'node:net';
import { endianness } from 'node:os';
import { ifPresent } from '../files/if-present.js';
import { readFile } from '../lanes/files.js';

export interface ListeningSocket {
  readonly protocol: 'tcp' | 'udp';
  readonly address: string;
  readonly port: number;
}

/** The kernel's TCP_LISTEN, and TCP_CLOSE, which a UDP socket has while it is not connected. */
const STATES = { tcp: '0A', udp: '07' } as const;

/** The ports that programs of the host have bound. */
export async function listeningSockets(): Promise<ListeningSocket[]> {
  const read = async (protocol: 'tcp' | 'udp', table: string): Promise<ListeningSocket[]> =>
    socketsIn(protocol, (await ifPresent(readFile(`/proc/net/${table}`, 'latin1'))) ?? '');
  return (await Promise.all([read('tcp', 'tcp'), read('tcp', 'tcp6'), read('udp', 'udp'), read('udp', 'udp6')])).flat();
}

/** @param table The text of a file such as `/proc/net/tcp`. */
export const socketsIn = (protocol: 'tcp' | 'udp', table: string): ListeningSocket[] =>
  [...table.matchAll(/^ *\d+: (\w+):(\w+) \S+ (\w+) /gm)].flatMap(([, address = '', port = '', state]) =>
    state === STATES[protocol] ? [{ protocol, address: addressOf(address), port: Number.parseInt(port, 16) }] : [],
  );

function addressOf(hex: string): string {
  const bytes = Buffer.from(hex, 'hex');
  if (endianness() === 'LE') bytes.swap32();
  if (bytes.length === 4) return bytes.join('.');
  const { address } = new SocketAddress({ address: bytes.toString('hex').replace(/(.{4})(?!$)/g, '$1:'), family: 'ipv6' });
  return address.replace(/^::ffff:(?=\d+\.)/, '');
}
