import { invalid } from '@incus/base/fault.js';
import { coverTest, type Range } from '@incus/base/range-overlap.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalseOrEmpty, listItems, quote } from '@incus/api/values/go-text.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { getNetwork, listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { getProject, type ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import {
  contains,
  formatCidr,
  formatIp,
  type IpFamily,
  type IpInterface,
  networkOf,
  parseCidr,
  parseIp,
  spanOf,
} from '@incus/drivers/network/addresses/ip-address.js';
import { parseRange } from '@incus/drivers/network/config/network-rules.js';
import { uplinkGateway } from '@incus/drivers/network/ovn/ovn-addresses.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';

/** Whether a network has a router of its own on an uplink. */
export const hasUplink = (network: Pick<NetworkRecord, 'type'>): boolean => capabilitiesOf(network).routedBy === 'uplink';

/** The forwards and load balancers of some networks. */
export function listenersOf(view: View, networks: readonly NetworkRecord[]): { networkId: number; listenAddress: string }[] {
  const ids = new Set(networks.map(({ id }) => id));
  return [...listNetworkForwards(view), ...listLoadBalancers(view)].filter(({ networkId }) => ids.has(networkId));
}

const addressKey = (family: IpFamily): string => `volatile.network.ipv${family}.address`;

/** Derives a router's address from the subnet of an uplink that has no range for OVN. */
export type RouterAddress = (network: IpInterface) => string | undefined;

/**
 * Adds the uplink and the router's addresses on it to the configuration of an OVN network.
 * @param ownAddress For IPv6 uplinks without a range for OVN.
 * @throws Fault `invalid` if there is no uplink, or it is not allowed or has no free address
 */
export function withUplink(view: View, member: string, network: NetworkRecord, ownAddress: RouterAddress): ConfigMap {
  const { [addressKey(4)]: had4, [addressKey(6)]: had6, ...config } = network.config;
  if (config['network'] === 'none') return config;
  const project = getProject(view, network.project);
  const name = chosenUplink(view, member, project, config['network'] ?? '');
  const uplink = getNetwork(view, member, DEFAULT_PROJECT, name);
  const others = listNetworks(view, member, undefined).filter(
    (one) => hasUplink(one) && one.id !== network.id && one.config['network'] === name,
  );
  const families = ([4, 6] as const).filter((family) => uplinkGateway(uplink.config, family) !== undefined);
  if (families.length === 0)
    throw invalid(`Failed allocating uplink port IPs on network ${quote(name)}: Uplink network doesn't have IPv4 or IPv6 configured`);
  const listened = listenersOf(view, [uplink, network, ...others]).map(({ listenAddress }) => listenAddress);
  const addresses = families.map((family) => {
    const taken = others.flatMap((one) => one.config[addressKey(family)] ?? []);
    return [addressKey(family), addressOn(uplink, family, { had: family === 4 ? had4 : had6, taken, listened, ownAddress })] as const;
  });
  return { ...config, network: name, ...Object.fromEntries(addresses) };
}

function chosenUplink(view: View, member: string, { config }: Pick<ProjectRecord, 'config'>, wanted: string): string {
  const there = listNetworks(view, member, DEFAULT_PROJECT)
    .filter(({ type, state }) => state === 'created' && capabilitiesOf({ type }).canBeUplink)
    .map(({ name }) => name);
  const allowed = isFalseOrEmpty(config['restricted'])
    ? there
    : listItems(config['restricted.networks.uplinks']).filter((name) => there.includes(name));
  if (wanted !== '') {
    if (allowed.includes(wanted)) return wanted;
    throw invalid(`Option "network" value ${quote(wanted)} is not one of the allowed uplink networks in project`);
  }
  const [only] = allowed;
  if (only === undefined) throw invalid('No allowed uplink networks in project');
  if (allowed.length > 1) throw invalid('Option "network" is required');
  return only;
}

interface Wanted {
  readonly had: string | undefined;
  readonly taken: readonly string[];
  /** The addresses of forwards and load balancers. */
  readonly listened: readonly string[];
  readonly ownAddress: RouterAddress;
}

/** A network keeps its address as long as that is in the uplink's subnet. */
function addressOn(uplink: NetworkRecord, family: IpFamily, { had, taken, listened, ownAddress }: Wanted): string {
  const gateway = uplinkGateway(uplink.config, family);
  const subnet = gateway && networkOf(gateway);
  const current = parseIp(had ?? '');
  if (had !== undefined && current !== undefined && subnet !== undefined && contains(subnet, current) && !taken.includes(had)) return had;
  const ranges = listItems(uplink.config[`ipv${family}.ovn.ranges`]);
  const own = ranges.length === 0 && family === 6 && subnet !== undefined ? ownAddress(subnet) : undefined;
  if (own !== undefined) return own;
  const failed = `Failed allocating uplink port IPs on network ${quote(uplink.name)}`;
  if (ranges.length === 0) throw invalid(`${failed}: Missing required "ipv${family}.ovn.ranges" config key on uplink network`);
  for (const text of ranges) {
    const range = parseRange(text, subnet);
    if (typeof range === 'string') throw invalid(`${failed}: Failed to parse uplink IPv${family} OVN ranges: ${range}`);
    for (let value = range.start; value <= range.end; value += 1n) {
      const address = formatIp({ family, value });
      if (!taken.includes(address) && !listened.includes(address)) return address;
    }
  }
  throw invalid(`${failed}: Failed to allocate uplink IPv${family} address: No free IPs available`);
}

/**
 * Parses the routes of an uplink and the subnets of a project once, for any number of subnets.
 * @returns Checks that the uplink routes a subnet to the project's networks. It throws Fault `invalid`, with Incus' message.
 * A project without subnets keeps what `isStored`.
 */
export function routedCheck(
  uplink: Pick<NetworkRecord, 'name' | 'config'>,
  project: Pick<ProjectRecord, 'config'>,
): (subnet: IpInterface, isStored?: boolean) => void {
  const isRestricted = !isFalseOrEmpty(project.config['restricted']);
  const restricted = listItems(project.config['restricted.networks.subnets']);
  const prefix = `${uplink.name}:`;
  const isOwn = coveredBy(restricted.flatMap((entry) => (entry.startsWith(prefix) ? entry.slice(prefix.length) : [])));
  const isRouted = coveredBy([...listItems(uplink.config['ipv4.routes']), ...listItems(uplink.config['ipv6.routes'])]);
  return (subnet, isStored = false) => {
    const span = spanOf(subnet);
    const text = (): string => quote(formatCidr(subnet));
    if (isRestricted && (restricted.length > 0 || !isStored) && !isOwn(span))
      throw invalid(
        `Project doesn't contain ${text()} in its restricted uplink subnets. ` +
          `An administrator can add ${prefix}${formatCidr(subnet)} to restricted.networks.subnets`,
      );
    if (isRouted(span)) return;
    const gateway = uplinkGateway(uplink.config, subnet.address.family);
    if (gateway === undefined || gateway.prefix > subnet.prefix || !contains(gateway, subnet.address))
      throw invalid(`Uplink network doesn't contain ${text()} in its routes`);
    if (contains(subnet, gateway.address)) throw invalid(`Requested subnet ${text()} would mask the uplink gateway`);
  };
}

const coveredBy = (subnets: readonly string[]): ((span: Range<bigint>) => boolean) =>
  coverTest(subnets.flatMap((text) => parseCidr(text) ?? []).map(spanOf));
