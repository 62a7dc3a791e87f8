/** An IP address. An IPv4 address written as IPv6 (`::ffff:1.2.3.4`) counts as IPv4. */
export interface IpAddress {
  readonly family: 4 | 6;
  /** 4 or 16 numbers of 8 bits, most significant first. */
  readonly bytes: readonly number[];
}

export interface IpNetwork {
  readonly address: IpAddress;
  readonly prefixLength: number;
}

/** @returns Undefined for anything but one plain address: no zone, no port, no leading zeros. */
export function parseIp(text: string): IpAddress | undefined {
  if (!text.includes(':')) {
    const bytes = parseIpv4(text);
    return bytes && { family: 4, bytes };
  }
  const bytes = parseIpv6(text);
  if (bytes === undefined) return undefined;
  const isMapped = bytes[10] === 0xff && bytes[11] === 0xff && bytes.slice(0, 10).every((byte) => byte === 0);
  return isMapped ? { family: 4, bytes: bytes.slice(12) } : { family: 6, bytes };
}

/** Reads `192.0.2.1/24` or `2001:db8::1/64`, host part kept. */
export function parseCidr(text: string): IpNetwork | undefined {
  const [, host, length] = /^([^/]+)\/(\d{1,3})$/.exec(text) ?? [];
  if (host === undefined || length === undefined) return undefined;
  const address = parseIp(host);
  const prefixLength = Number(length);
  if (address === undefined || prefixLength > address.bytes.length * 8) return undefined;
  return { address, prefixLength };
}

/** The address without its host part. */
export function networkAddress(network: IpNetwork): IpAddress {
  const { address, prefixLength } = network;
  const bytes = address.bytes.map((byte, index) => {
    const keptBits = Math.min(8, Math.max(0, prefixLength - index * 8));
    return byte & (0xff << (8 - keptBits)) & 0xff;
  });
  return { family: address.family, bytes };
}

export const isSameAddress = (a: IpAddress, b: IpAddress): boolean => compareAddresses(a, b) === 0;

/** Orders addresses of one family; of two families, IPv4 comes first. */
export function compareAddresses(a: IpAddress, b: IpAddress): number {
  if (a.family !== b.family) return a.family - b.family;
  for (const [index, byte] of a.bytes.entries()) {
    const difference = byte - (b.bytes[index] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

export const cidrError = (text: string): string => `invalid CIDR address: ${text}`;

/** @returns An error message unless the value is a MAC address such as `00:16:3e:01:02:03`. */
export const macError = (value: string): string | undefined =>
  /^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}$/.test(value) ? undefined : 'Invalid MAC address, must be 6 bytes of hex separated by colons';

const [DOT, COLON] = [0x2e, 0x3a];

/** The parsers read character by character, because address sets have up to 100,000 entries (docs/decisions/0027-libraries.md). */
function parseIpv4(text: string): number[] | undefined {
  const bytes: number[] = [];
  let [byte, digits] = [0, 0];
  for (let at = 0; at <= text.length; at++) {
    const code = at === text.length ? DOT : text.charCodeAt(at);
    if (code === DOT) {
      if (digits === 0 || bytes.push(byte) > 4) return undefined;
      byte = digits = 0;
      continue;
    }
    if (code < 0x30 || code > 0x39 || (digits > 0 && byte === 0)) return undefined;
    byte = byte * 10 + code - 0x30;
    digits++;
    if (byte > 255) return undefined;
  }
  return bytes.length === 4 ? bytes : undefined;
}

function hexDigit(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const letter = code | 0x20;
  return letter >= 0x61 && letter <= 0x66 ? letter - 0x57 : -1;
}

function parseIpv6(text: string): number[] | undefined {
  const bytes: number[] = [];
  /** Where `::` stands among the bytes. */
  let gap = text.startsWith('::') ? 0 : -1;
  for (let at = gap === 0 ? 2 : 0; at < text.length && bytes.length <= 16;) {
    const start = at;
    let group = 0;
    for (; at < text.length && at - start < 4 && hexDigit(text.charCodeAt(at)) >= 0; at++)
      group = group * 16 + hexDigit(text.charCodeAt(at));
    if (at === start) return undefined;
    if (text.charCodeAt(at) === DOT) {
      const dotted = parseIpv4(text.slice(start));
      if (dotted === undefined) return undefined;
      bytes.push(...dotted);
      break;
    }
    bytes.push(group >> 8, group & 0xff);
    if (at === text.length) break;
    if (text.charCodeAt(at++) !== COLON || at === text.length) return undefined;
    if (text.charCodeAt(at) !== COLON) continue;
    if (gap >= 0) return undefined;
    gap = bytes.length;
    at++;
  }
  if (gap < 0) return bytes.length === 16 ? bytes : undefined;
  if (bytes.length > 14) return undefined;
  const tail = bytes.splice(gap);
  while (bytes.length + tail.length < 16) bytes.push(0);
  return bytes.concat(tail);
}
