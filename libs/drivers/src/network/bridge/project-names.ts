/**
 * DNS names for the instances of projects other than `default` (decision 73). dnsmasq knows one domain for all leases, and cuts a lease's
 * name at its first dot. So such an instance gets a lease name that no other can have, and `NAME.PROJECT.DOMAIN` goes into a hosts file.
 */
import { createHash } from 'node:crypto';
import { eui64Address, formatIp } from '../addresses/ip-address.js';
import { type BridgeSettings, gatewayText } from '../config/bridge-settings.js';
import { projectSearch } from '../config/project-search.js';

const DEFAULT_PROJECT = 'default';
const LABEL_LENGTH_MAX = 63;

/** Whose instances a bridge has: only those of `default`, or none; only those of one other project; those of several. */
export type Tenancy = 'default' | 'one' | 'shared';

export type NamedNic = Readonly<Record<'instanceKey' | 'hwaddr', string>>;

/** Neither the name of a project nor that of an instance has an underscore. */
export const isOfProject = (instanceKey: string): boolean => instanceKey.includes('_');

export const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16);

/** The name of an instance in dnsmasq's leases, which ignores case. */
export const leaseNameOf = (instanceKey: string): string => (isOfProject(instanceKey) ? `p_${hashOf(instanceKey)}` : instanceKey);

export function partsOfKey(instanceKey: string): { readonly project: string; readonly name: string } {
  const at = instanceKey.indexOf('_');
  return { project: at === -1 ? DEFAULT_PROJECT : instanceKey.slice(0, at), name: instanceKey.slice(at + 1) };
}

const projectsOf = (nics: readonly NamedNic[]): Set<string> => new Set(nics.map(({ instanceKey }) => partsOfKey(instanceKey).project));

export function tenancyOf(nics: readonly NamedNic[]): Tenancy {
  if (!nics.some(({ instanceKey }) => isOfProject(instanceKey))) return 'default';
  return projectsOf(nics).size === 1 ? 'one' : 'shared';
}

/** The label of each project. Projects whose names differ only in case would share a domain, so each of them gets a hash instead. */
function labelsOf(nics: readonly NamedNic[]): Map<string, string> {
  const projects = [...projectsOf(nics).add(DEFAULT_PROJECT)];
  const isUsable = (project: string): boolean =>
    project === DEFAULT_PROJECT ||
    (project.length <= LABEL_LENGTH_MAX && !projects.some((other) => other !== project && other.toLowerCase() === project.toLowerCase()));
  return new Map(projects.map((project) => [project, isUsable(project) ? project.toLowerCase() : `p_${hashOf(project)}`]));
}

const tagOf = (at: number, byte: string): string => `mac${at}-${byte}`;

/**
 * Configuration that tags each request with the six bytes of its MAC address, so that the options can name any NIC without a restart.
 * A `set:` in a hosts file would be simpler, but dnsmasq before 2.91 then crashes at the next SIGHUP.
 */
export function macTags(): string {
  const rule = (at: number, byte: string): string => `dhcp-mac=set:${tagOf(at, byte)},${Array(6).fill('*').with(at, byte).join(':')}\n`;
  return Array.from({ length: 6 * 256 }, (_, index) => rule(index >> 8, (index & 255).toString(16).padStart(2, '0'))).join('');
}

/** The lines of `--dhcp-optsfile` that give one NIC its host name. @param search Replaces the network's domains, unless it is empty. */
export function nicOptions(hwaddr: string, name: string, search: readonly string[]): string[] {
  const tags = hwaddr.split(':').map((byte, at) => `tag:${tagOf(at, byte)}`);
  const domains = search.length === 0 ? [] : [`15,"${search[0]}"`, `119,${search.join(',')}`, `option6:domain-search,${search.join(',')}`];
  return [`12,"${name}"`, ...domains].map((option) => `${tags.join(',')},${option}\n`);
}

/** The lines of `--dhcp-optsfile`: each instance gets its own name, and its project's domain. */
export function projectOptions(nics: readonly NamedNic[], { dns }: BridgeSettings): string {
  const labels = labelsOf(nics);
  const lines = nics.flatMap(({ instanceKey, hwaddr }) => {
    if (!isOfProject(instanceKey)) return [];
    const { project, name } = partsOfKey(instanceKey);
    return nicOptions(hwaddr, name, projectSearch(labels.get(project) ?? '', dns.domain, dns.search));
  });
  return lines.join('');
}

/** A hosts file for the leases of these instances. The first name of a line answers reverse lookups. */
export function projectNames(
  nics: readonly NamedNic[],
  leases: readonly Readonly<Record<'hostname' | 'address' | 'hwaddr', string>>[],
  { dns, ipv4, ipv6, dhcp6, advertises }: BridgeSettings,
): string {
  const [labels, isAlone] = [labelsOf(nics), tenancyOf(nics) === 'one'];
  const byLeaseName = new Map(nics.map(({ instanceKey: key }) => [leaseNameOf(key).toLowerCase(), key]));
  const usesSlaac = ipv6?.dhcp === true && advertises && !dhcp6.stateful;
  const ofInstances = leases.flatMap(({ hostname, address, hwaddr }) => {
    const key = byLeaseName.get(hostname.toLowerCase());
    if (key === undefined) return [];
    const { project, name } = partsOfKey(key);
    // A project that has the bridge to itself has the short names too.
    const short = isAlone ? [`${name}.${dns.domain}`, name] : isOfProject(key) ? [] : [`${name}.${dns.domain}`];
    const slaac = usesSlaac && isOfProject(key) && !address.includes(':') ? eui64Address(ipv6.subnet, hwaddr) : undefined;
    const names = [...short, `${name}.${labels.get(project)}.${dns.domain}`].join(' ');
    return [address, ...(slaac === undefined ? [] : [formatIp(slaac)])].map((one) => `${one} ${names}\n`);
  });
  const gateways = ['', ...[...labels.values()].map((label) => `.${label}`)].map((label) => `_gateway${label}.${dns.domain}`);
  const ofGateway = [ipv4, ipv6].flatMap((family) => (family ? gateways.map((name) => `${gatewayText(family)} ${name}\n`) : []));
  return [...ofGateway, ...ofInstances.sort()].join('');
}
