import type { Range } from '@incus/base/range-overlap.js';
import * as parse from '@incus/api/values/address.js';

/** IP addresses as numbers, for arithmetic on subnets. The parser of `libs/api` decides which strings are valid. */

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

/** For conversions between bytes and numbers, which take many allocations with bigint arithmetic. */
const SCRATCH = new DataView(new ArrayBuffer(16));

function fromBytes({ family, bytes }: parse.IpAddress): IpAddress {
  for (let at = 0; at < bytes.length; at++) SCRATCH.setUint8(at, bytes[at] ?? 0);
  return { family, value: family === 4 ? BigInt(SCRATCH.getUint32(0)) : (SCRATCH.getBigUint64(0) << 64n) | SCRATCH.getBigUint64(8) };
}

/** The family of a valid address or subnet. */
export const familyOf = (text: string): IpFamily => (text.includes(':') ? 6 : 4);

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

/** The /32 or /128 network of an address. */
export const hostSubnet = (address: IpAddress): IpInterface => ({ address, prefix: BITS[address.family] });

/** Parses CIDR notation, or a single address as a /32 or /128 network. */
export function parseSubnet(text: string): IpInterface | undefined {
  const address = parseIp(text);
  return address === undefined ? parseCidr(text) : hostSubnet(address);
}

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16));
const hexGroup = (group: number): string =>
  group < 256 ? `${HEX[group]}` : `${HEX[group >> 8]}${group & 0xf0 ? '' : '0'}${HEX[group & 0xff]}`;

function formatV6(value: bigint): string {
  SCRATCH.setBigUint64(0, value >> 64n);
  SCRATCH.setBigUint64(8, value);
  let bestStart = -1;
  let bestLength = 1; // A single zero group is never shortened (RFC 5952, 4.2.2).
  const groups: string[] = [];
  for (let index = 0, zeros = 0; index < 8; index++) {
    const group = SCRATCH.getUint16(2 * index);
    groups.push(hexGroup(group));
    zeros = group === 0 ? zeros + 1 : 0;
    if (zeros > bestLength) [bestStart, bestLength] = [index + 1 - zeros, zeros];
  }
  // Empty groups leave the two colons.
  if (bestStart >= 0)
    groups.splice(bestStart, bestLength, bestLength === 8 ? '::' : bestStart === 0 || bestStart + bestLength === 8 ? ':' : '');
  return groups.join(':');
}

export function formatIp({ family, value }: IpAddress): string {
  if (family === 6) return formatV6(value);
  const number = Number(value);
  return `${number >>> 24}.${(number >>> 16) & 0xff}.${(number >>> 8) & 0xff}.${number & 0xff}`;
}

export const formatCidr = ({ address, prefix }: IpInterface): string => `${formatIp(address)}/${prefix}`;

export const sameIp = (a: IpAddress, b: IpAddress): boolean => a.family === b.family && a.value === b.value;

const HOST_MASKS = Array.from({ length: 129 }, (_, bits) => (1n << BigInt(bits)) - 1n);

function hostMask(family: IpFamily, prefix: number): bigint {
  return HOST_MASKS[BITS[family] - prefix] ?? 0n;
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

/** One numbering for both families, IPv6 after IPv4, so that one search covers both. */
export const positionOf = ({ family, value }: IpAddress): bigint => (family === 4 ? value : value + 0x1_0000_0000n);

/** The positions of a network's first and last address. */
export const spanOf = (network: IpInterface): Range<bigint> => ({
  first: positionOf(nthAddress(network, 0)),
  last: positionOf(nthAddress(network, -1)),
});

/** The address a host with this MAC gives itself in a /64 by SLAAC (modified EUI-64, RFC 4291 appendix A). */
export function eui64Address(network: IpInterface, hwaddr: string): IpAddress | undefined {
  if (network.address.family !== 6 || !MAC.test(hwaddr)) return undefined;
  const bytes = hwaddr.split(':').map((pair) => BigInt(`0x${pair}`));
  const identifier = [(bytes[0] ?? 0n) ^ 2n, ...bytes.slice(1, 3), 0xffn, 0xfen, ...bytes.slice(3)];
  const low = identifier.reduce((value, byte) => (value << 8n) | byte, 0n);
  return { family: 6, value: ((networkOf(network).address.value >> 64n) << 64n) | low };
}

/** A MAC address as Incus writes it: six pairs joined by colons. */
export const MAC = /^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}$/;

/** The reverse DNS name of an address; empty for an invalid address. */
export function reverseName(text: string): string {
  const ip = parseIp(text);
  if (ip === undefined) return '';
  if (ip.family === 4) return `${formatIp(ip).split('.').reverse().join('.')}.in-addr.arpa`;
  return `${Array.from(ip.value.toString(16).padStart(32, '0')).reverse().join('.')}.ip6.arpa`;
}
