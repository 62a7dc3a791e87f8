import { formatIp, type IpInterface, nthAddress } from '../addresses/ip-address.js';
import { gatewayText, MTU_DEFAULT, type BridgeSettings } from '../config/bridge-settings.js';
import type { Tenancy } from './project-names.js';

export interface DnsmasqPaths {
  readonly leases: string;
  /** Directory with one file per NIC. */
  readonly hosts: string;
  /** Holds `raw.dnsmasq`; naming it also keeps dnsmasq from reading the host's own configuration. */
  readonly raw: string;
  /** A file with the entries of the host's `/etc/hosts` that are served to guests. */
  readonly names: string;
  /** The hosts file, the DHCP options and their tags of `project-names.ts`. */
  readonly projectNames: string;
  readonly projectOptions: string;
  readonly macTags: string;
  readonly pid: string;
  readonly log: string;
}

export interface DnsmasqUser {
  readonly user: string | undefined;
  readonly group: string | undefined;
}

/** `10.0.0.5-10.0.0.9` as dnsmasq spells it. */
const rangeText = (range: string): string => range.replaceAll('-', ',');

const netmask = ({ prefix }: IpInterface): string => formatIp({ family: 4, value: (1n << 32n) - (1n << BigInt(32 - prefix)) });

function dhcpBase(paths: DnsmasqPaths): string[] {
  return ['--dhcp-no-override', '--dhcp-authoritative', `--dhcp-leasefile=${paths.leases}`, `--dhcp-hostsdir=${paths.hosts}`];
}

function ipv4Args(settings: BridgeSettings, paths: DnsmasqPaths): string[] {
  const { ipv4, dhcp4, dns, mtu } = settings;
  if (ipv4 === undefined) return [];
  const args = [`--listen-address=${gatewayText(ipv4)}`];
  if (!ipv4.dhcp) return args;
  args.push(...dhcpBase(paths));
  const servers = dns.nameservers.filter((server) => server.family === 4).map(formatIp);
  const force = (option: number, value: string): void => void args.push(`--dhcp-option-force=${option}${value === '' ? '' : `,${value}`}`);
  // Without a value, dnsmasq leaves out the option.
  if (dhcp4.gateway === 'none') args.push('--dhcp-option=3');
  else if (dhcp4.gateway !== '') force(3, dhcp4.gateway);
  // Nameservers of the other family only: an empty option keeps dnsmasq from announcing itself.
  if (dns.nameservers.length > 0) force(6, servers.join(','));
  if (mtu !== MTU_DEFAULT) force(26, String(mtu));
  if (dns.search !== '') force(119, dns.search);
  if (dhcp4.routes !== '') force(121, dhcp4.routes);
  if (settings.isReservedOnly)
    return [...args, '--dhcp-range', `${formatIp(ipv4.subnet.address)},static,${netmask(ipv4.subnet)},${dhcp4.expiry}`];
  const whole = `${formatIp(nthAddress(ipv4.subnet, 2))}-${formatIp(nthAddress(ipv4.subnet, -2))}`;
  for (const range of dhcp4.ranges.length > 0 ? dhcp4.ranges : [whole]) args.push('--dhcp-range', `${rangeText(range)},${dhcp4.expiry}`);
  return args;
}

function ipv6Args(name: string, settings: BridgeSettings, paths: DnsmasqPaths): string[] {
  const { ipv4, ipv6, dhcp6, dns, advertises } = settings;
  if (ipv6 === undefined) return [];
  const args = [`--listen-address=${gatewayText(ipv6)}`, ...(advertises ? ['--enable-ra'] : [])];
  if (!ipv6.dhcp) {
    if (advertises) args.push('--dhcp-range', `::,constructor:${name},ra-only`);
  } else {
    if (ipv4?.dhcp !== true) args.push(...dhcpBase(paths));
    if (dhcp6.stateful) {
      const whole = `${formatIp(nthAddress(ipv6.subnet, 2))}-${formatIp(nthAddress(ipv6.subnet, -1))}`;
      const pools = dhcp6.ranges.length > 0 ? dhcp6.ranges : [whole];
      const ranges = settings.isReservedOnly ? [`${formatIp(ipv6.subnet.address)},static`] : pools;
      for (const range of ranges) args.push('--dhcp-range', `${rangeText(range)},${ipv6.subnet.prefix},${dhcp6.expiry}`);
    } else if (advertises) {
      args.push('--dhcp-range', `::,constructor:${name},ra-stateless${settings.isReservedOnly ? '' : ',ra-names'}`);
    }
  }
  if (dns.nameservers.length > 0) {
    const servers = dns.nameservers.filter((server) => server.family === 6).map((server) => `[${formatIp(server)}]`);
    args.push(`--dhcp-option-force=option6:dns-server${servers.length === 0 ? '' : `,${servers.join(',')}`}`);
  } else {
    // Otherwise dnsmasq may announce its link-local address, which many resolvers cannot use.
    args.push(`--dhcp-option-force=option6:dns-server,[${gatewayText(ipv6)}]`);
  }
  return args;
}

/**
 * Arguments of the network's dnsmasq, in the order of Incus (tools of operators match on them).
 *
 * No ping before offering an address: it delays the lease by seconds. No pid file of its own: we write one that also
 * holds the arguments.
 */
export function dnsmasqArgs(name: string, settings: BridgeSettings, paths: DnsmasqPaths, as: DnsmasqUser, verbose = false): string[] {
  const { dns } = settings;
  const args = ['--keep-in-foreground', '--strict-order', '--bind-interfaces', '--except-interface=lo', '--pid-file=', '--no-ping'];
  args.push(`--interface=${name}`, '--dhcp-rapid-commit', '--no-negcache');
  if (!verbose) args.push('--quiet-dhcp', '--quiet-dhcp6', '--quiet-ra');
  args.push(...ipv4Args(settings, paths), ...ipv6Args(name, settings, paths));
  if (dns.mode !== 'none') {
    const gateway = settings.isReservedOnly ? [] : ['--interface-name', `_gateway.${dns.domain},${name}`];
    args.push('-s', dns.domain, ...gateway, '-S', `/${dns.domain}/`);
  }
  if (settings.isReservedOnly) args.push('--dhcp-ignore-names');
  args.push('--no-hosts');
  if (settings.servesHostNames && !/^[ \t]*no-hosts[ \t]*$/m.test(settings.rawDnsmasq)) args.push(`--addn-hosts=${paths.names}`);
  args.push(`--conf-file=${paths.raw}`);
  if (as.user !== undefined) args.push('-u', as.user);
  if (as.group !== undefined) args.push('-g', as.group);
  return args;
}

/** The further arguments for a bridge with instances of projects. On a shared one, no bare name resolves and no guest chooses its name. */
export function projectArgs(tenancy: Tenancy, paths: DnsmasqPaths): string[] {
  if (tenancy === 'default') return [];
  const files = [`--addn-hosts=${paths.projectNames}`, `--dhcp-optsfile=${paths.projectOptions}`, `--conf-file=${paths.macTags}`];
  return tenancy === 'one' ? files : [...files, '--dhcp-fqdn', '--dhcp-ignore-names'];
}
