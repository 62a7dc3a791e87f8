import { randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { formatIp, parseIp, type IpAddress } from '../addresses/ip-address.js';
import { parseLeaseFile } from './leases.js';

/** A UDP packet for a DHCP server of this host. */
export interface ReleasePacket {
  readonly to: IpAddress;
  readonly port: 67 | 547;
  readonly data: Uint8Array;
}

const addressBytes = ({ family, value }: IpAddress): Buffer => Buffer.from(value.toString(16).padStart(family === 4 ? 8 : 32, '0'), 'hex');

const pairs = (text: string): Buffer => Buffer.from(text.replaceAll(':', ''), 'hex');

/** Builds a DHCPRELEASE (RFC 2131, 4.4.4) on behalf of a client. dnsmasq checks `ciaddr`, `chaddr` and the server identifier. */
export function release4(client: IpAddress, hwaddr: string, server: IpAddress, transaction: Uint8Array): ReleasePacket {
  const header = Buffer.alloc(236);
  header.set([1, 1, 6, 0], 0); // BOOTREQUEST, Ethernet, 6 bytes, no hops
  header.set(transaction.subarray(0, 4), 4);
  header.set(addressBytes(client), 12);
  header.set(pairs(hwaddr), 28);
  const options = [0x63, 0x82, 0x53, 0x63, 53, 1, 7, 54, 4, ...addressBytes(server), 255];
  return { to: server, port: 67, data: Buffer.concat([header, Buffer.from(options)]) };
}

export interface Lease6 {
  readonly address: IpAddress;
  readonly iaid: number;
  readonly clientDuid: string;
}

function option6(code: number, value: Uint8Array): Buffer {
  const head = Buffer.alloc(4);
  head.writeUInt16BE(code, 0);
  head.writeUInt16BE(value.length, 2);
  return Buffer.concat([head, value]);
}

/** Builds a DHCPv6 Release (RFC 8415, 18.2.7) on behalf of a client. */
export function release6(lease: Lease6, server: IpAddress, serverDuid: string, transaction: Uint8Array): ReleasePacket {
  // The IAID, zero for T1 and T2, then the address with a lifetime of zero.
  const identity = Buffer.alloc(12);
  identity.writeUInt32BE(lease.iaid, 0);
  const address = option6(5, Buffer.concat([addressBytes(lease.address), Buffer.alloc(8)]));
  const data = Buffer.concat([
    Buffer.from([8, ...transaction.subarray(0, 3)]),
    option6(2, pairs(serverDuid)),
    option6(1, pairs(lease.clientDuid)),
    option6(3, Buffer.concat([identity, address])),
  ]);
  return { to: server, port: 547, data };
}

export interface LeaseHolder {
  readonly hwaddr: string | undefined;
  readonly hostname: string | undefined;
  /** Leases of these addresses end too. */
  readonly addresses?: ReadonlySet<string>;
}

export interface DhcpServers {
  readonly ipv4: IpAddress | undefined;
  readonly ipv6: IpAddress | undefined;
}

/** Packets that end every lease of a NIC: IPv4 by MAC, IPv6 by name, as DHCPv6 leases have no MAC. */
export function releasePackets(
  leaseFile: string,
  holder: LeaseHolder,
  servers: DhcpServers,
  random: (size: number) => Uint8Array,
): ReleasePacket[] {
  const { leases, serverDuid } = parseLeaseFile(leaseFile);
  return leases.flatMap((lease) => {
    const address = parseIp(lease.address);
    if (address === undefined) return [];
    const isListed = holder.addresses?.has(lease.address) === true;
    if (address.family === 4) {
      if (servers.ipv4 === undefined || lease.hwaddr === '' || !(isListed || lease.hwaddr === holder.hwaddr?.toLowerCase())) return [];
      return [release4(address, lease.hwaddr, servers.ipv4, random(4))];
    }
    const iaid = Number(lease.iaid.replace(/^T/, ''));
    const mine = isListed || (holder.hostname !== undefined && lease.hostname === holder.hostname);
    if (!mine || servers.ipv6 === undefined || serverDuid === undefined || !Number.isInteger(iaid)) return [];
    return [release6({ address, iaid, clientDuid: lease.clientId }, servers.ipv6, serverDuid, random(3))];
  });
}

/** Sends the release packets. Only dnsmasq's lease file shows whether they worked. @throws Error of the socket */
export async function releaseLeases(leaseFile: string, holder: LeaseHolder, servers: DhcpServers): Promise<void> {
  for (const packet of releasePackets(leaseFile, holder, servers, randomBytes)) {
    const socket = createSocket(packet.to.family === 4 ? 'udp4' : 'udp6');
    try {
      await new Promise<void>((resolve, reject) => {
        socket.once('error', reject);
        socket.send(packet.data, packet.port, formatIp(packet.to), (error) => (error === null ? resolve() : reject(error)));
      });
    } finally {
      socket.close();
    }
  }
}
