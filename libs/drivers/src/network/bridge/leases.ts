import { isTrue } from '@incus/api/values/go-text.js';
import type { NetworkLease } from '@incus/api/networks/network.js';
import type { KnownNic } from '../driver.js';
import { eui64Address, formatIp, MAC, parseCidr, parseIp } from '../addresses/ip-address.js';
import { isOfProject, leaseNameOf } from './project-names.js';

/** One line of dnsmasq's lease file. */
export interface DnsmasqLease {
  readonly address: string;
  readonly hostname: string;
  /** From the lease itself, or from the client's DUID for DHCPv6, where it is only a hint. */
  readonly hwaddr: string;
  /** IAID of a DHCPv6 lease, as the file has it. */
  readonly iaid: string;
  /** Client id or DUID. */
  readonly clientId: string;
}

export interface LeaseFile {
  readonly leases: readonly DnsmasqLease[];
  readonly serverDuid: string | undefined;
}

/** Reads `expiry mac|iaid address hostname client-id` lines; others are not leases. */
export function parseLeaseFile(text: string): LeaseFile {
  const leases: DnsmasqLease[] = [];
  let serverDuid: string | undefined;
  for (const line of text.split('\n')) {
    const [first = '', second = '', address = '', hostname = '', clientId] = line.trim().split(/\s+/);
    if (first === 'duid') serverDuid = second;
    if (clientId === undefined) continue;
    const hwaddr = MAC.test(second) ? second.toLowerCase() : clientId.slice(-17);
    leases.push({ address, hostname, hwaddr: MAC.test(hwaddr) ? hwaddr : '', iaid: second, clientId });
  }
  return { leases, serverDuid };
}

export interface LeaseListing {
  readonly network: string;
  readonly config: Readonly<Record<string, string>>;
  readonly known: readonly KnownNic[];
  /** The member the lease file is on. */
  readonly location: string;
  readonly leaseFile: string;
}

/**
 * `GET …/leases`: the bridge's own addresses, what is reserved, what SLAAC will give, what DHCP gave.
 *
 * A DHCP lease counts only when its MAC belongs to a known NIC, so that a project sees its own instances. DHCPv6 leases
 * carry no MAC: those of projects are known by their names, and the others count as those of `default`.
 */
export function listLeases({ network, config, known, location, leaseFile }: LeaseListing): NetworkLease[] {
  const leases: NetworkLease[] = [];
  for (const key of ['ipv4.address', 'ipv6.address']) {
    const gateway = parseCidr(config[key] ?? '');
    if (gateway === undefined) continue;
    leases.push({ hostname: `${network}.gw`, hwaddr: '', address: formatIp(gateway.address), type: 'gateway', location: '' });
  }
  const subnet6 = parseCidr(config['ipv6.address'] ?? '');
  const slaac = subnet6 !== undefined && !isTrue(config['ipv6.dhcp.stateful']);
  for (const nic of known) {
    const hwaddr = nic.hwaddr.toLowerCase();
    const row = (address: string, type: string): NetworkLease => ({
      hostname: nic.hostname,
      hwaddr,
      address,
      type,
      location: nic.location ?? location,
    });
    for (const text of [nic.ipv4, nic.ipv6]) {
      const ip = parseIp(text ?? '');
      if (ip !== undefined) leases.push(row(formatIp(ip), 'static'));
    }
    const own = slaac ? eui64Address(subnet6, hwaddr) : undefined;
    if (own !== undefined) leases.push(row(formatIp(own), 'dynamic'));
  }
  const macs = new Set(known.map((nic) => nic.hwaddr.toLowerCase()));
  const listed = new Set(leases.map(({ hwaddr, address }) => `${hwaddr} ${address}`));
  const names = new Map(known.map(({ instanceKey, hostname }) => [leaseNameOf(instanceKey ?? hostname), hostname]));
  const hasOnlyProjects = known.length > 0 && known.every(({ instanceKey = '' }) => isOfProject(instanceKey));
  for (const lease of parseLeaseFile(leaseFile).leases) {
    if (listed.has(`${lease.hwaddr} ${lease.address}`)) continue;
    const hwaddr = lease.address.includes(':') ? '' : lease.hwaddr;
    if (hwaddr !== '' && !macs.has(hwaddr)) continue;
    const name = names.get(lease.hostname);
    if (name === undefined && !macs.has(lease.hwaddr) && (hasOnlyProjects || isOfProject(lease.hostname))) continue;
    listed.add(`${hwaddr} ${lease.address}`);
    leases.push({ hostname: name ?? lease.hostname, hwaddr, address: lease.address, type: 'dynamic', location });
  }
  return leases;
}
