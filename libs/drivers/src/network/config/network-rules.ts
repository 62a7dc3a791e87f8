import { listItems, quote } from '@incus/api/values/go-text.js';
import { isInt64, isInterfaceName, type Check } from '@incus/api/values/value-checks.js';
import { formatIp, networkOf, parseIp, sameIp, type IpInterface } from '../addresses/ip-address.js';

/** A tunnel's port. Incus really accepts 65536. */
export const tunnelPort: Check = (value) => {
  if (value === '') return undefined;
  if (isInt64(value) !== undefined) return `Invalid value for an integer: ${value}`;
  return Number(value) < 1 || Number(value) > 65536 ? `Invalid port number: ${value}` : undefined;
};

/** Comma-separated `name` or `name/parent/vlan`. */
export const externalInterfaces: Check = (value) => {
  for (const entry of value.split(',').map((part) => part.trim())) {
    const parts = entry.split('/');
    const names = parts.length === 3 ? parts.slice(0, 2).map((part) => part.trim()) : [entry];
    for (const name of names) {
      const complaint = isInterfaceName(name);
      if (complaint !== undefined) return `Invalid interface name ${quote(name)}: ${complaint}`;
    }
    const vlan = parts.length === 3 ? (parts[2] ?? '') : '1';
    if (!/^[0-9]+$/.test(vlan) || Number(vlan) < 1 || Number(vlan) > 4094) return `Invalid VLAN ID ${quote(vlan)}`;
  }
  return undefined;
};

/** The names of the interfaces in `bridge.external_interfaces`. */
export const externalInterfaceNames = (config: Readonly<Record<string, string>>): string[] =>
  listItems(config['bridge.external_interfaces']).map((entry) => entry.split('/')[0]?.trim() ?? '');

/** Checks a multi-line configuration of another program. Line breaks and tabs are the only control characters allowed. */
export const configurationText: Check = (value) => {
  // eslint-disable-next-line no-control-regex -- control characters are exactly what this looks for
  return /[\u0000-\u0008\u000b-\u001f\u007f]/.test(value) ? 'Control characters are not allowed' : undefined;
};

export interface IpRange {
  readonly start: bigint;
  readonly end: bigint;
}

/**
 * Reads `start-end`. Ends that begin with zeros are offsets into `network`.
 * @returns a complaint when the range is malformed or outside `network`.
 */
export function parseRange(text: string, network: IpInterface | undefined): IpRange | string {
  const [first, last] = [text.slice(0, text.indexOf('-')), text.slice(text.indexOf('-') + 1)];
  if (!text.includes('-')) return `IP range ${quote(text)} must contain start and end IP addresses`;
  const [start, end] = [parseIp(first), parseIp(last)];
  if (start === undefined) return `Start IP ${quote(first)} is invalid`;
  if (end === undefined) return `End IP ${quote(last)} is invalid`;
  if (start.value > end.value) return `Start IP ${quote(formatIp(start))} must be less than End IP ${quote(formatIp(end))}`;
  if (network === undefined) return { start: start.value, end: end.value };
  const base = networkOf(network).address;
  const within = [start, end].map((ip) => {
    const topByte = ip.value >> (ip.family === 4 ? 24n : 120n);
    const value = topByte === 0n ? ip.value | base.value : ip.value;
    const inside = sameIp(networkOf({ address: { family: ip.family, value }, prefix: network.prefix }).address, base);
    return ip.family === base.family && inside ? value : undefined;
  });
  if (within[0] === undefined || within[1] === undefined) {
    return `IP range ${quote(text)} does not fall within any of the allowed networks [${formatIp(base)}/${network.prefix}]`;
  }
  return { start: within[0], end: within[1] };
}
