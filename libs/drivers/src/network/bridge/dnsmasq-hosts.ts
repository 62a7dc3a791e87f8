import { invalid } from '@incus/base/fault.js';
import type { NicReservation } from '../driver.js';
import type { DnsMode } from '../config/bridge-settings.js';
import { formatIp, MAC, parseIp } from '../addresses/ip-address.js';
import { isOfProject, leaseNameOf, type NamedNic } from './project-names.js';

/** A device name may hold slashes; `-` is doubled so that two names never share a file. */
const encodeDevice = (device: string): string => device.replaceAll('-', '--').replaceAll('/', '-');

/** @throws Fault `invalid` for a name that would leave the directory. */
export function hostFileName({ instanceKey, device }: Pick<NicReservation, 'instanceKey' | 'device'>): string {
  if (!/^[-_a-zA-Z0-9]+$/.test(instanceKey)) throw invalid(`Invalid instance name ${JSON.stringify(instanceKey)}`);
  // eslint-disable-next-line no-control-regex -- control characters are exactly what this looks for
  if (device === '' || /[\u0000-\u001f\u007f]/.test(device)) throw invalid(`Invalid device name ${JSON.stringify(device)}`);
  return `${instanceKey}.${encodeDevice(device)}`;
}

/** The NICs that these hosts files reserve for. */
export const nicsIn = (files: ReadonlyMap<string, string>): NamedNic[] =>
  [...files].map(([name, line]) => ({ instanceKey: name.slice(0, name.indexOf('.')), hwaddr: line.slice(0, line.indexOf(',')) }));

/** Names that dnsmasq would read as a lease time or as `ignore`. A trailing dot makes them ordinary names. */
const KEYWORD = /^(ignore|infinite|[0-9]+[wdhms]?)$/i;

/**
 * One dhcp-host line, or undefined when the NIC has nothing to reserve.
 * @throws Fault `invalid` for a value that would read as something else there.
 */
export function hostLine(nic: NicReservation, mode: DnsMode): string | undefined {
  const hwaddr = nic.hwaddr.toLowerCase();
  if (!MAC.test(hwaddr)) throw invalid(`Invalid MAC address ${JSON.stringify(nic.hwaddr)}`);
  const parts = [hwaddr];
  const ipv4 = nic.ipv4 === undefined ? undefined : parseIp(nic.ipv4);
  const ipv6 = nic.ipv6 === undefined ? undefined : parseIp(nic.ipv6);
  if (nic.ipv4 !== undefined && ipv4?.family !== 4) throw invalid(`Not an IPv4 address ${JSON.stringify(nic.ipv4)}`);
  if (nic.ipv6 !== undefined && ipv6?.family !== 6) throw invalid(`Not an IPv6 address ${JSON.stringify(nic.ipv6)}`);
  if (ipv4 !== undefined) parts.push(formatIp(ipv4));
  if (ipv6 !== undefined) parts.push(`[${formatIp(ipv6)}]`);
  if (mode === 'managed' && isOfProject(nic.instanceKey)) {
    parts.push(leaseNameOf(nic.instanceKey));
  } else if (mode === 'managed') {
    if (!/^[-_.a-zA-Z0-9]+$/.test(nic.dnsName)) throw invalid(`Invalid DNS name ${JSON.stringify(nic.dnsName)}`);
    parts.push(KEYWORD.test(nic.dnsName) ? `${nic.dnsName}.` : nic.dnsName);
  }
  return parts.length === 1 ? undefined : `${parts.join(',')}\n`;
}

/**
 * The files of the hosts directory, by name. Of two instances with the same static addresses (a copy) the first keeps
 * them: dnsmasq refuses a file set with duplicates.
 */
export function hostFiles(nics: readonly NicReservation[], mode: DnsMode): Map<string, string> {
  const files = new Map<string, string>();
  const owners = new Map<string, string>();
  for (const nic of nics) {
    const line = hostLine(nic, mode);
    if (line === undefined) continue;
    const addresses = `${nic.ipv4 ?? ''},${nic.ipv6 ?? ''}`;
    const owner = owners.get(addresses);
    if (addresses !== ',' && owner !== undefined && owner !== nic.instanceKey) continue;
    owners.set(addresses, nic.instanceKey);
    files.set(hostFileName(nic), line);
  }
  return files;
}

/** Parses a hosts file. Unknown fields are ignored, because dnsmasq allows more than the daemon writes. */
export function parseHostLine(text: string): {
  hwaddr: string | undefined;
  ipv4: string | undefined;
  ipv6: string | undefined;
  name: string | undefined;
} {
  const found: ReturnType<typeof parseHostLine> = { hwaddr: undefined, ipv4: undefined, ipv6: undefined, name: undefined };
  for (const field of text.trim().split(',')) {
    if (MAC.test(field)) found.hwaddr = field;
    else if (field.startsWith('[') && field.endsWith(']')) found.ipv6 = field.slice(1, -1);
    else if (parseIp(field)?.family === 4) found.ipv4 = field;
    else if (field !== '') found.name = field.replace(/\.$/, '');
  }
  return found;
}

/** The host's `/etc/hosts` without its loopback addresses: to a guest they would mean the guest itself. */
export const servedNames = (hosts: string): string =>
  hosts
    .split('\n')
    .filter((line) => !isLoopback(line.trim().split(/\s/)[0] ?? ''))
    .join('\n');

function isLoopback(text: string): boolean {
  const ip = parseIp(text);
  return ip !== undefined && (ip.family === 4 ? ip.value >> 24n === 127n : ip.value === 1n);
}
