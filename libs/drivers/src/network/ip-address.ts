import * as parse from '@incus/api/address.js';

/** IP addresses as numbers, for arithmetic on subnets; what is an address at all, the contract's parser decides. Pure. */

export type IpFamily = 4 | 6;

export interface IpAddress {
  readonly family: IpFamily;
  readonly value: bigint;
}

/** An address with the length of its network's prefix, as in `10.0.0.1/24`. */
export interface IpInterface {
  readonly address: IpAddress;
  readonly prefix: number;
}

const BITS: Readonly<Record<IpFamily, number>> = { 4: 32, 6: 128 };

const fromBytes = ({ family, bytes }: parse.IpAddress): IpAddress => ({
  family,
  value: bytes.reduce((value, byte) => (value << 8n) | BigInt(byte), 0n),
});

/** An address without zone or prefix. An IPv4-mapped IPv6 address is the IPv4 address it maps. */
export function parseIp(text: string): IpAddress | undefined {
  const parsed = parse.parseIp(text);
  return parsed === undefined ? undefined : fromBytes(parsed);
}

/** `address/prefix`, host part kept. */
export function parseCidr(text: string): IpInterface | undefined {
  const parsed = parse.parseCidr(text);
  return parsed === undefined ? undefined : { address: fromBytes(parsed.address), prefix: parsed.prefixLength };
}

/** An address as a network of its own. */
export const hostSubnet = (address: IpAddress): IpInterface => ({ address, prefix: BITS[address.family] });

/** A network, or a single address as one. */
export function parseSubnet(text: string): IpInterface | undefined {
  const address = parseIp(text);
  return address === undefined ? parseCidr(text) : hostSubnet(address);
}

function formatV6(value: bigint): string {
  const groups = Array.from({ length: 8 }, (_, index) => Number((value >> BigInt(112 - 16 * index)) & 0xffffn));
  let bestStart = -1;
  let bestLength = 1; // A single zero group is never shortened (RFC 5952, 4.2.2).
  for (let start = 0; start < 8; start += 1) {
    let length = 0;
    while (start + length < 8 && groups[start + length] === 0) length += 1;
    if (length > bestLength) [bestStart, bestLength] = [start, length];
  }
  const hex = (part: readonly number[]): string => part.map((group) => group.toString(16)).join(':');
  if (bestStart < 0) return hex(groups);
  return `${hex(groups.slice(0, bestStart))}::${hex(groups.slice(bestStart + bestLength))}`;
}

export function formatIp({ family, value }: IpAddress): string {
  if (family === 6) return formatV6(value);
  return [24n, 16n, 8n, 0n].map((shift) => String((value >> shift) & 0xffn)).join('.');
}

export const formatCidr = ({ address, prefix }: IpInterface): string => `${formatIp(address)}/${prefix}`;

export const sameIp = (a: IpAddress, b: IpAddress): boolean => a.family === b.family && a.value === b.value;

function hostMask(family: IpFamily, prefix: number): bigint {
  return (1n << BigInt(BITS[family] - prefix)) - 1n;
}

/** The network an address is in: the same prefix, host bits zero. */
export function networkOf({ address: { family, value }, prefix }: IpInterface): IpInterface {
  const mask = hostMask(family, prefix);
  return { address: { family, value: value - (value & mask) }, prefix };
}

export function contains(network: IpInterface, address: IpAddress): boolean {
  if (network.address.family !== address.family) return false;
  return networkOf({ address, prefix: network.prefix }).address.value === networkOf(network).address.value;
}

export function overlaps(a: IpInterface, b: IpInterface): boolean {
  return a.prefix <= b.prefix ? contains(a, b.address) : contains(b, a.address);
}

/** The n-th address of a network: 0 is the network itself, -1 its last address, -2 the one before. */
export function nthAddress(network: IpInterface, n: number): IpAddress {
  const { family } = network.address;
  const base = networkOf(network).address.value;
  const value = n >= 0 ? base + BigInt(n) : base + hostMask(family, network.prefix) + 1n + BigInt(n);
  return { family, value };
}

/** The address a host with this MAC gives itself in a /64 by SLAAC (modified EUI-64, RFC 4291 appendix A). */
export function eui64Address(network: IpInterface, hwaddr: string): IpAddress | undefined {
  if (network.address.family !== 6 || !MAC.test(hwaddr)) return undefined;
  const bytes = hwaddr.split(':').map((pair) => BigInt(`0x${pair}`));
  const identifier = [(bytes[0] ?? 0n) ^ 2n, ...bytes.slice(1, 3), 0xffn, 0xfen, ...bytes.slice(3)];
  const low = identifier.reduce((value, byte) => (value << 8n) | byte, 0n);
  return { family: 6, value: ((networkOf(network).address.value >> 64n) << 64n) | low };
}

/** An Ethernet address as the contract spells it: six pairs joined by colons. */
export const MAC = /^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}$/;
