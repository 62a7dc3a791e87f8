import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { findNetwork, getNetwork, listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { instancesWithNicOption } from '@incus/db/repositories/instances/device-users.js';
import type { View } from '@incus/db/store/store.js';
import {
  formatCidr,
  formatIp,
  hostSubnet,
  type IpAddress,
  type IpInterface,
  networkOf,
  overlaps,
  parseIp,
  parseSubnet,
  spanOf,
} from '@incus/drivers/network/addresses/ip-address.js';
import { overlapTest, type Range } from '@incus/base/range-overlap.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { devicesOn } from '../core/network-devices.js';
import { hasUplink, listenersOf, routedCheck } from './uplink-choice.js';

/** Addresses on an uplink that lead to one network. */
interface Claim {
  readonly kind: 'router' | 'subnet' | 'nat' | 'listener' | 'route';
  readonly network: number;
  readonly subnet: IpInterface;
  /** For a route, the NIC that has it. */
  readonly owner?: NicName;
}

export interface NicName {
  readonly project: string;
  readonly instance: string;
  readonly device: string;
}

const FAMILIES = ['ipv4', 'ipv6'] as const;
/** Keys that matter here are the same on all members. */
const ANY_MEMBER = '';
/** The router needs an entry for each address that it answers for on the uplink. */
const PROXIED_PREFIXES = { 4: 26, 6: 122 } as const;

/**
 * Checks that a network may listen on an address of its uplink.
 * @param what Names the listener in messages, such as `Forward`.
 * @throws Fault `invalid`, with Incus' messages
 */
export function requireOutside(view: View, network: NetworkRecord, address: IpAddress, what: string): void {
  if (network.config['network'] === 'none') throw invalid(`Isolated OVN network cannot use network ${what.toLowerCase()}s`);
  const [subnet, uplink] = [hostSubnet(address), uplinkOf(view, network)];
  routedCheck(uplink, getProject(view, network.project))(subnet);
  if (claimsOn(view, uplink).some((claim) => !isOwnNat(claim, network) && overlaps(claim.subnet, subnet)))
    throw invalid(`${what} listen address ${quote(formatCidr(subnet))} overlaps with another network or NIC`);
}

/**
 * Checks the addresses of a network that are visible on its uplink: subnets without NAT, and NAT addresses.
 * @param stored Its configuration before the change. @throws Fault `invalid`, with Incus' message
 */
export function requireExternalSubnets(view: View, network: NetworkRecord, stored: ConfigMap): void {
  const uplink = uplinkOf(view, network);
  for (const key of FAMILIES.map((family) => `${family}.nat.address`))
    if (network.config[key] && !isRouted(uplink))
      throw invalid(`Cannot specify ${quote(key)} when uplink ovn.ingress_mode is not "routed"`);
  const requireRouted = routedCheck(uplink, getProject(view, network.project));
  const former = stored['network'] === uplink.name ? claimsOf({ ...network, config: stored }) : [];
  const known = new Set(former.map(({ subnet }) => formatCidr(subnet)));
  for (const { kind, subnet } of claimsOf(network).filter((claim) => claim.kind !== 'router')) {
    requireRouted(subnet, known.has(formatCidr(subnet)));
    if (rivalsOf(view, uplink, subnet).every((claim) => claim.network === network.id)) continue;
    if (kind === 'nat') throw invalid(`NAT address ${quote(formatIp(subnet.address))} overlaps with another OVN network or NIC`);
    throw overlapping(subnet);
  }
}

/**
 * Checks the external routes and addresses of a NIC. NICs on networks without an uplink pass.
 * @param former The stored device. Its routes are not checked for overlaps again.
 * @throws Fault `invalid`, with Incus' messages
 */
export function requireExternalOfNic(view: View, own: NicName, nic: ConfigMap, former: ConfigMap = {}): void {
  const [routes, addresses] = [externalRoutes(nic), externalAddresses(nic)];
  if (routes.length + addresses.length === 0) return;
  const name = nic['network'] ?? '';
  const network = findNetwork(view, ANY_MEMBER, effectiveProject(view, own.project, 'networks'), name);
  if (network === undefined || !hasUplink(network)) return;
  if (network.config['network'] === 'none') throw invalid('Isolated OVN network cannot use external routes or addresses');
  const unknown = addresses.find(
    (address) => !listNetworkForwards(view, network.id).some(({ listenAddress }) => listenAddress === address),
  );
  if (unknown !== undefined) throw invalid(`External address ${quote(unknown)} is not a network forward on network ${quote(name)}`);
  const uplink = uplinkOf(view, network);
  const known = new Set(former['network'] === name ? externalRoutes(former).map(formatCidr) : []);
  const requireRouted = routedCheck(uplink, getProject(view, network.project));
  let isClaimed: ((span: Range<bigint>) => boolean) | undefined;
  const isOwn = ({ owner }: Claim): boolean =>
    owner?.project === own.project && owner.instance === own.instance && owner.device === own.device;
  for (const route of routes) {
    requireRouted(route, known.has(formatCidr(route)));
    if (known.has(formatCidr(route))) continue;
    if (!isRouted(uplink)) requireSmall(route);
    if (isAnycast(uplink, route)) continue;
    isClaimed ??= overlapTest(
      claimsOn(view, uplink).flatMap((claim) => (isOwn(claim) || isOwnNat(claim, network) ? [] : spanOf(claim.subnet))),
    );
    if (isClaimed(spanOf(route))) throw overlapping(route);
  }
}

/** A forward cannot be deleted while a NIC has its address as external address. @throws Fault `invalid` */
export function requireUnusedForward(view: View, network: NetworkRecord, address: string): void {
  const nics = devicesOn(view, [network], instancesWithNicOption(view, 'address.external'));
  const user = nics.find(({ nic }) => externalAddresses(nic).includes(address));
  if (user !== undefined)
    throw invalid(`${quote(address)} is the external address of device ${quote(user.device)} of instance ${quote(user.instance.name)}`);
}

function requireSmall(route: IpInterface): void {
  const { family } = route.address;
  if (route.prefix >= PROXIED_PREFIXES[family]) return;
  throw invalid(
    `External route ${quote(formatCidr(route))} is too large. Maximum size for IPv${family} external route is /${PROXIED_PREFIXES[family]}`,
  );
}

const overlapping = (subnet: IpInterface): Error =>
  invalid(`External subnet ${quote(formatCidr(subnet))} overlaps with another network or NIC`);

const uplinkOf = (view: View, { config }: NetworkRecord): NetworkRecord =>
  getNetwork(view, ANY_MEMBER, DEFAULT_PROJECT, config['network'] ?? '');

const isRouted = ({ config }: NetworkRecord): boolean => config['ovn.ingress_mode'] === 'routed';

const isOwnNat = ({ kind, network }: Claim, { id }: NetworkRecord): boolean => kind === 'nat' && network === id;

const externalRoutes = (nic: ConfigMap): IpInterface[] =>
  FAMILIES.flatMap((family) => listItems(nic[`${family}.routes.external`])).flatMap((text) => parseSubnet(text) ?? []);

const externalAddresses = (nic: ConfigMap): string[] =>
  FAMILIES.flatMap((family) => parseIp(nic[`${family}.address.external`] ?? '') ?? []).map(formatIp);

const isAnycast = (uplink: NetworkRecord, subnet: IpInterface): boolean =>
  isRouted(uplink) && isTrue(uplink.config[`ipv${subnet.address.family}.routes.anycast`]);

/** The claims that overlap a subnet. With anycast, overlaps are allowed. */
function rivalsOf(view: View, uplink: NetworkRecord, subnet: IpInterface): Claim[] {
  if (isAnycast(uplink, subnet)) return [];
  return claimsOn(view, uplink).filter((claim) => overlaps(claim.subnet, subnet));
}

function claimOf(kind: Claim['kind'], network: number, text = ''): Claim[] {
  const subnet = parseSubnet(text);
  return subnet === undefined ? [] : [{ kind, network, subnet: networkOf(subnet) }];
}

const claimsOf = ({ id, config }: NetworkRecord): Claim[] =>
  FAMILIES.flatMap((family) => [
    ...claimOf('router', id, config[`volatile.network.${family}.address`]),
    ...claimOf('nat', id, config[`${family}.nat.address`]),
    ...(isTrue(config[`${family}.nat`]) ? [] : claimOf('subnet', id, config[`${family}.address`])),
  ]);

/** The claims of all networks on an uplink, and of the uplink's own forwards. */
function claimsOn(view: View, uplink: NetworkRecord): Claim[] {
  const networks = listNetworks(view, ANY_MEMBER, undefined).filter(
    (network) => hasUplink(network) && network.config['network'] === uplink.name,
  );
  const listeners = listenersOf(view, [uplink, ...networks]);
  return [
    ...networks.flatMap(claimsOf),
    ...listeners.flatMap(({ networkId, listenAddress }) => claimOf('listener', networkId, listenAddress)),
    ...devicesOn(view, networks, instancesWithNicOption(view, 'routes.external')).flatMap(({ network, instance, device, nic }) => {
      const owner = { project: instance.project, instance: instance.name, device };
      return externalRoutes(nic).map((subnet): Claim => ({ kind: 'route', network: network.id, subnet, owner }));
    }),
  ];
}
