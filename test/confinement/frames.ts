/** Builds Ethernet frames with any sender. Each ends with a token, by which a neighbour recognizes it. */

export interface Sender {
  readonly mac: string;
  readonly ipv4: string;
  /** With `::`. */
  readonly ipv6: string;
}

interface Packet {
  readonly etherType: number;
  readonly bytes: Buffer;
}

const UDP = 17;
const ICMPV6 = 58;
const DISCARD_PORT = 9;

const words = (...values: readonly number[]): Buffer => Buffer.from(values.flatMap((value) => [value >> 8, value & 0xff]));
const macOf = ({ mac }: Sender): Buffer => Buffer.from(mac.replaceAll(':', ''), 'hex');
const ipv4Of = (sender: Sender): Buffer => Buffer.from(sender.ipv4.split('.').map(Number));

function ipv6Of(sender: Sender): Buffer {
  const [head = [], tail = []] = sender.ipv6.split('::').map((half) => half.split(':').map((word) => Number.parseInt(word, 16)));
  return words(...head, ...Array.from({ length: 8 - head.length - tail.length }, () => 0), ...tail);
}

function checksum(header: Buffer): number {
  let sum = 0;
  for (let at = 0; at < header.length; at += 2) sum += header.readUInt16BE(at);
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >> 16);
  return ~sum & 0xffff;
}

const udp = (token: string): Buffer => Buffer.concat([words(DISCARD_PORT, DISCARD_PORT, 8 + token.length, 0), Buffer.from(token)]);

export function ipv4(from: Sender, to: Sender, token: string): Packet {
  const payload = udp(token);
  const header = Buffer.concat([words(0x4500, 20 + payload.length, 0, 0, (64 << 8) | UDP, 0), ipv4Of(from), ipv4Of(to)]);
  header.writeUInt16BE(checksum(header), 10);
  return { etherType: 0x0800, bytes: Buffer.concat([header, payload]) };
}

const ipv6Packet = (from: Sender, to: Sender, protocol: number, payload: Buffer): Packet => ({
  etherType: 0x86dd,
  bytes: Buffer.concat([words(0x6000, 0, payload.length, (protocol << 8) | 255), ipv6Of(from), ipv6Of(to), payload]),
});

export const ipv6 = (from: Sender, to: Sender, token: string): Packet => ipv6Packet(from, to, UDP, udp(token));

/** It has no checksum, so no kernel acts on it. */
export const routerAdvertisement = (from: Sender, to: Sender, token: string): Packet =>
  ipv6Packet(from, to, ICMPV6, Buffer.concat([words(134 << 8, 0, 0, 0, 0, 0, 0, 0), Buffer.from(token)]));

/** A reply, which says that the sender's IPv4 address has its MAC address. */
export const arp = (from: Sender, to: Sender, token: string): Packet => ({
  etherType: 0x0806,
  bytes: Buffer.concat([words(1, 0x0800, 0x0604, 2), macOf(from), ipv4Of(from), macOf(to), ipv4Of(to), Buffer.from(token)]),
});

export const ethernet = (from: Sender, to: Sender, { etherType, bytes }: Packet): Buffer =>
  Buffer.concat([macOf(to), macOf(from), words(etherType), bytes]);

/** Receivers treat VLAN 0 as no VLAN. */
export const withVlan = (frame: Buffer, vlan: number): Buffer =>
  Buffer.concat([frame.subarray(0, 12), words(0x8100, vlan), frame.subarray(12)]);
