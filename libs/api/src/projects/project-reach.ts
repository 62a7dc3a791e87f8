/** What the guests of a restricted project may reach besides each other, DNS and public addresses (decision 153). */
import { splitHostPort } from '@incus/base/host-port.js';
import { usesOpenVSwitch } from '../networks/network-types.js';
import { parseCidr, parseIp } from '../values/address.js';
import type { ConfigMap } from '../values/config-map.js';
import { listItems, quote } from '../values/go-text.js';
import type { Check } from '../values/value-checks.js';
import { isRestrictedProject, listed, restriction } from './project-restrictions.js';

export const REACH_KEY = 'restricted.networks.reach';
export const SPOOFING_KEY = 'restricted.networks.spoofing';
const EVERYTHING = 'all';

export interface Grant {
  /** An address, or a subnet in CIDR form. */
  readonly addresses: string;
  /** Of TCP and UDP. Undefined: all traffic. */
  readonly port: number | undefined;
}

function parseGrant(entry: string): Grant | undefined {
  const { host, port } = splitHostPort(entry);
  // An IPv4 address that is written as IPv6 would match in the daemon, and not in the firewall.
  const family = (parseIp(host) ?? parseCidr(host)?.address)?.family;
  if (family !== (host.includes(':') ? 6 : 4)) return undefined;
  if (port === undefined) return { addresses: host, port };
  return /^[1-9]\d{0,4}$/.test(port) && Number(port) <= 65_535 ? { addresses: host, port: Number(port) } : undefined;
}

export const reachError: Check = (value) => {
  const bad = value === EVERYTHING ? undefined : listItems(value).find((entry) => parseGrant(entry) === undefined);
  if (bad === undefined) return undefined;
  return `Invalid entry ${quote(bad)}. List addresses or subnets, such as 192.168.1.5:443, 10.0.0.0/8 or [fd00::5]:443, or write only "all"`;
};

export const isClosedProject = (project: ConfigMap): boolean => isRestrictedProject(project) && project[REACH_KEY] !== EVERYTHING;

/** The listen addresses of its own forwards count too. */
export const grantsOf = (project: ConfigMap): Grant[] =>
  [REACH_KEY, 'restricted.networks.mesh.listeners'].flatMap((key) => listed(project, key)).flatMap((entry) => parseGrant(entry) ?? []);

/** Whether its guests can send only from their own MAC and IP addresses. */
export const filtersAddresses = (project: ConfigMap): boolean => isRestrictedProject(project) && project[SPOOFING_KEY] !== 'allow';

interface Network {
  readonly name: string;
  readonly type: string;
  readonly config: ConfigMap;
}

/** Whether the host sees all traffic of the network's guests, and knows their addresses. */
export function isClosable({ type, config }: Network): boolean {
  const hasSubnet = ['ipv4.address', 'ipv6.address'].some((key) => parseCidr(config[key] ?? '') !== undefined);
  const hasOtherRouter = parseIp(config['ipv4.dhcp.gateway'] ?? '') !== undefined;
  const hasTunnels = Object.keys(config).some((key) => key.startsWith('tunnel.'));
  return type === 'mesh' || (type === 'bridge' && hasSubnet && !hasOtherRouter && !hasTunnels && !usesOpenVSwitch(config));
}

/** Whether a network of the project `default` would lead the project's guests past the host's firewall without a grant. */
export const needsNetworkGrant = (project: ConfigMap, network: Network): boolean =>
  isClosedProject(project) &&
  !isClosable(network) &&
  restriction(project, 'restricted.devices.nic') !== 'allow' &&
  !listed(project, 'restricted.networks.access').includes(network.name);
