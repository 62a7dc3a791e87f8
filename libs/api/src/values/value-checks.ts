/**
 * Checks on configuration values. A check returns what is wrong, in the contract's words, or undefined. Prefixes such as the name of
 * the option are added by the caller.
 */

import { CPUS_MAX, isCpuTopology, readCpuTopology } from './cpu-topology.js';
import {
  type IpAddress,
  type IpNetwork,
  cidrError,
  compareAddresses,
  isSameAddress,
  macError,
  networkAddress,
  parseCidr,
  parseIp,
} from './address.js';
import { ARCHITECTURE_NAMES } from './architecture.js';
import { parseInteger, quote } from './go-text.js';
import { byteSizeError } from './units.js';

export type Check = (value: string) => string | undefined;

/** All must pass; the first complaint counts. */
export const all =
  (...checks: readonly Check[]): Check =>
  (value) => {
    for (const check of checks) {
      const error = check(value);
      if (error !== undefined) return error;
    }
    return undefined;
  };

/** Empty passes, anything else must pass the checks. */
export const optional = (...checks: readonly Check[]): Check => {
  const check = all(...checks);
  return (value) => (value === '' ? undefined : check(value));
};

/** Empty fails, anything else must pass the checks. */
export const required = (...checks: readonly Check[]): Check => all((value) => (value === '' ? 'Required value' : undefined), ...checks);

/** One must pass. */
export const either =
  (...checks: readonly Check[]): Check =>
  (value) =>
    checks.some((check) => check(value) === undefined) ? undefined : `${quote(value)} isn't a valid value`;

export const listOf =
  (check: Check): Check =>
  (value) => {
    for (const raw of value.split(',')) {
      const item = raw.trim();
      const error = check(item);
      if (error !== undefined) return `Item ${quote(item)}: ${error}`;
    }
    return undefined;
  };

export const oneOf =
  (...words: readonly string[]): Check =>
  (value) =>
    words.includes(value) ? undefined : `Invalid value ${quote(value)} (not one of [${words.join(' ')}])`;

export const anything: Check = () => undefined;

/** Text that ends up in another program's configuration file, where a line break would start a directive of its own. */
export const oneLine: Check = (value) => (CONTROL.test(value) ? 'Control characters are not allowed' : undefined);

/** The C0 controls and DEL. */
const CONTROL = /[\u0000-\u001f\u007f]/;

export const isBool: Check = (value) => (BOOLEANS.has(value.toLowerCase()) ? undefined : `Invalid value for a boolean ${quote(value)}`);
const BOOLEANS: ReadonlySet<string> = new Set(['true', 'false', 'yes', 'no', '1', '0', 'on', 'off']);

export const isInt64: Check = (value) =>
  parseInteger(value, 'int64', 'ParseInt').error === undefined ? undefined : `Invalid value for an integer ${quote(value)}`;

export const isUint8: Check = (value) =>
  parseInteger(value, 'uint8', 'ParseUint').error === undefined
    ? undefined
    : `Invalid value for an integer ${quote(value)}. Must be between 0 and 255`;

export const isUint32: Check = (value) => {
  const { error } = parseInteger(value, 'uint32', 'ParseUint');
  return error === undefined ? undefined : `Invalid value for uint32 ${quote(value)}: ${error}`;
};

export const inRange =
  (least: number, most: number): Check =>
  (value) => {
    const parsed = parseInteger(value, 'int64', 'ParseInt');
    if (parsed.error !== undefined) return `Invalid value for an integer ${quote(value)}`;
    if (parsed.value >= BigInt(least) && parsed.value <= BigInt(most)) return undefined;
    return `Value isn't within valid range. Must be between ${least} and ${most}`;
  };

/** 0 (least) to 10. */
export const isPriority: Check = (value) => {
  const parsed = parseInteger(value, 'int64', 'ParseInt');
  if (parsed.error !== undefined) return `Invalid value for an integer ${quote(value)}`;
  return parsed.value >= 0n && parsed.value <= 10n ? undefined : `Invalid value for a limit ${quote(value)}. Must be between 0 and 10`;
};

export const isSize: Check = byteSizeError;

export const isUuid: Check = (value) => (UUID.test(value) ? undefined : 'Invalid UUID');
/** Plain, `urn:uuid:`, in braces, or without dashes: what the contract's parser takes. */
const UUID =
  /^(?:(?:urn:uuid:)?[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}|\{[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\}|[0-9a-f]{32})$/i;

export const isArchitecture: Check = oneOf(...ARCHITECTURE_NAMES);

export const isAbsolutePath: Check = (value) => (value.startsWith('/') ? undefined : 'Must be absolute file path');

/** Safe as one segment of an API path. */
export const isUrlSegmentSafe: Check = (value) => {
  for (const char of ['/', '?', '&', '+']) if (value.includes(char)) return `Cannot contain ${quote(char)}`;
  return undefined;
};

export const isInterfaceName: Check = (value) => {
  if (byteLength(value) < 2) return 'Network interface is too short (minimum 2 characters)';
  if (byteLength(value) > 15) return 'Network interface is too long (maximum 15 characters)';
  return /^[-_a-zA-Z0-9.]+$/.test(value) ? undefined : 'Network interface contains invalid characters';
};

/** Lengths in the contract count bytes of UTF-8. */
export function byteLength(value: string): number {
  let bytes = 0;
  for (const char of value) {
    const code = char.codePointAt(0) ?? 0;
    bytes += code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x1_0000 ? 3 : 4;
  }
  return bytes;
}

export const isMac: Check = macError;

export const isIp: Check = (value) => (parseIp(value) ? undefined : `Not an IP address ${quote(value)}`);
export const isIpv4: Check = (value) => (parseIp(value)?.family === 4 ? undefined : `Not an IPv4 address ${quote(value)}`);
export const isIpv6: Check = (value) => (parseIp(value)?.family === 6 ? undefined : `Not an IPv6 address ${quote(value)}`);

/** A network in CIDR form without host part. */
export const isNetwork: Check = (value) => {
  const network = parseCidr(value);
  if (network === undefined) return cidrError(value);
  return isBare(network) ? undefined : `Not an IP network address ${quote(value)}`;
};
export const isIpv4Network: Check = (value) => networkOfFamily(value, 4);
export const isIpv6Network: Check = (value) => networkOfFamily(value, 6);

/** An address with prefix length, such as the address of a bridge. */
export const isCidr: Check = (value) => (parseCidr(value) ? undefined : cidrError(value));
export const isIpv4Cidr: Check = (value) => hostOfFamily(value, 4);
export const isIpv6Cidr: Check = (value) => hostOfFamily(value, 6);

/** `first-last` of one family, in order. */
export const isIpRange: Check = (value) => {
  const ends = splitRange(value);
  if (ends === undefined) return 'IP range must contain start and end IP addresses';
  const [first, last] = ends.map(parseIp) as [IpAddress | undefined, IpAddress | undefined];
  if (first === undefined) return `Start not an IP address ${quote(ends[0])}`;
  if (last === undefined) return `End not an IP address ${quote(ends[1])}`;
  if (first.family !== last.family) return 'Start and end IP addresses are not in same family';
  return compareAddresses(first, last) > 0 ? 'Start IP address must be before or equal to end IP address' : undefined;
};
export const isIpv4Range: Check = (value) => rangeOf(value, isIpv4);
export const isIpv6Range: Check = (value) => rangeOf(value, isIpv6);

export const isVlan: Check = (value) => {
  const parsed = parseInteger(value, 'int64', 'Atoi');
  if (parsed.error !== undefined) return `Invalid VLAN ID ${quote(value)}`;
  return parsed.value >= 0n && parsed.value <= 4094n ? undefined : `Out of VLAN ID range (0-4094) ${quote(value)}`;
};

/** One VLAN or `first-last`. */
export const isVlanRange: Check = (value) => {
  if (isVlan(value) === undefined) return undefined;
  const ends = value.split('-');
  const [first = '', last = ''] = ends;
  if (ends.length !== 2) return `Invalid VLAN range input: ${value}`;
  if (isVlan(first) !== undefined || isVlan(last) !== undefined) return `Invalid VLAN range boundary. start:${first}, end:${last}`;
  return Number(first) > Number(last)
    ? `Invalid VLAN range boundary. start:${Number(first)} is higher than end:${Number(last)}`
    : undefined;
};

/** 1280, the least IPv6 allows, to 16384. */
export const isMtu: Check = (value) => {
  const parsed = parseInteger(value, 'uint32', 'ParseUint');
  if (parsed.error !== undefined) return `Invalid MTU ${quote(value)}`;
  return parsed.value >= 1280n && parsed.value <= 16384n ? undefined : `Out of MTU range (1280-16384) ${quote(value)}`;
};

export const isPort: Check = (value) => {
  const parsed = parseInteger(value, 'uint32', 'ParseUint');
  if (parsed.error !== undefined) return `Invalid port number ${quote(value)}`;
  return parsed.value <= 65535n ? undefined : `Out of port number range (0-65535) ${quote(value)}`;
};

/** Alternating networks and gateways, all IPv4. */
export const isDhcpRouteList: Check = (value) => {
  const parts = value.split(',');
  for (const [index, part] of parts.entries()) {
    const error = index % 2 === 0 ? isIpv4Network(part) : isIpv4(part);
    if (error !== undefined) return error;
  }
  return parts.length % 2 === 0 ? undefined : `missing gateway for route ${parts.at(-1)}`;
};

/** A count of CPUs or a set such as `0-3,7`. */
export const isCpuSet: Check = (value) => {
  if (!/^(?:[0-9]+(?:[,-][0-9]+)?)(?:,[0-9]+(?:[,-][0-9]+)*)?$/.test(value)) return 'Invalid CPU limit syntax';
  if (value.split(/[,-]/).some((number) => isInt64(number) !== undefined)) return `Invalid cpuset value: ${value}`;
  if (/^[0-9]+$/.test(value)) return Number(value) < 1 ? `Invalid cpuset value: ${value}` : undefined;
  const ranges: (readonly [number, number])[] = [];
  for (const chunk of value.split(',')) {
    const [low, high, ...rest] = chunk.split('-');
    if (rest.length > 0) return `Invalid cpuset value: ${value}`;
    // An upside-down range names no CPU; the contract lets it pass.
    if (Number(high ?? low) >= Number(low)) ranges.push([Number(low), Number(high ?? low)]);
  }
  ranges.sort((a, b) => a[0] - b[0]);
  const overlaps = ranges.some((range, index) => index > 0 && range[0] <= (ranges[index - 1]?.[1] ?? -1));
  return overlaps ? 'Cannot define CPU multiple times' : undefined;
};

/** A number of CPUs, a set of them, or a topology. */
/** For new values. Earlier releases have stored larger numbers, which {@link isCpuSet} still reads. */
export const isPossibleCpuSet: Check = (value) =>
  isCpuSet(value) ??
  (value.split(/[,-]/).some((number) => Number(number) > CPUS_MAX) ? `No server has more than ${CPUS_MAX} CPUs` : undefined);

export const isCpuLimit: Check = (value) => {
  if (!isCpuTopology(value)) return isPossibleCpuSet(value);
  const topology = readCpuTopology(value);
  return typeof topology === 'string' ? topology : undefined;
};

const isBare = (network: IpNetwork): boolean => isSameAddress(networkAddress(network), network.address);

function networkOfFamily(value: string, family: 4 | 6): string | undefined {
  const network = parseCidr(value);
  if (network === undefined) return cidrError(value);
  if (network.address.family !== family) return `Not an IPv${family} network ${quote(value)}`;
  return isBare(network) ? undefined : `Not an IPv${family} network address ${quote(value)}`;
}

function hostOfFamily(value: string, family: 4 | 6): string | undefined {
  const network = parseCidr(value);
  if (network === undefined) return cidrError(value);
  if (network.address.family !== family) return `Not an IPv${family} address ${quote(value)}`;
  return isBare(network) ? `Not a usable IPv${family} address ${quote(value)}` : undefined;
}

function splitRange(value: string): readonly [string, string] | undefined {
  const dash = value.indexOf('-');
  return dash < 0 ? undefined : [value.slice(0, dash), value.slice(dash + 1)];
}

function rangeOf(value: string, check: Check): string | undefined {
  const ends = splitRange(value);
  if (ends === undefined) return 'IP range must contain start and end IP addresses';
  return check(ends[0]) ?? check(ends[1]);
}
