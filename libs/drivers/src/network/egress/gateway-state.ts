/** What the daemon gives to the gateway's resolver, which works from it alone. */
import { isIP } from 'node:net';
import { commonEgress, type EgressRule, formatEgressRule } from '@incus/api/instances/egress-config.js';
import type { Grant } from '@incus/api/projects/project-reach.js';
import { readSmallFile } from '../../host/files/if-present.js';
import { PRIVATE_IPV4 } from '../addresses/internal-addresses.js';
import { type EgressGuest, routerOf } from '../config/egress-spec.js';
import { subnetsWithout } from './reachable-subnets.js';
import { standInsOf } from './stand-ins.js';

/** The first two are in the root directory of HAProxy's workers, the others in the resolver's own. */
export const RESOLVER_FILES = { streams: 'streams.sock', requests: 'requests.sock', control: 'control.sock', state: 'state.json' } as const;

/** Raise it to have the daemon replace the resolver of an earlier release, which ends the open connections. */
export const RESOLVER_VERSION = 1;

/** An instance that a list names, with its NICs on the guest's network. */
export interface NamedInstance {
  /** As in the list: `@db`. */
  readonly entry: string;
  /** The guest may look it up by each. The network's DNS server knows the first. */
  readonly hostNames: readonly string[];
  /** Empty if it does not exist, or is elsewhere. Only a fixed address is given. */
  readonly nics: readonly { readonly hwaddr: string; readonly address: string | undefined }[];
}

export interface GatewaySettings {
  /** Empty: that of the guest's network, and those of the host. */
  readonly nameservers: readonly string[];
  /** The IPv4 addresses and subnets of the members and their networks. They count as private. */
  readonly ownSubnets: readonly string[];
  /** These names may resolve to private addresses, and these private addresses may be on a list. */
  readonly internal: readonly EgressRule[];
  /** The lists of projects, by ID. They also bind a guest that is busy, or whose NIC cannot be updated. */
  readonly ceilings: ReadonlyMap<number, readonly EgressRule[]>;
  /** The subnets of this host's interfaces. They may be public. */
  readonly lans: readonly string[];
  /** The grants of the projects that reach those subnets only by one, by ID. */
  readonly closedProjects: ReadonlyMap<number, readonly Grant[]>;
  /** By the ID of a guest. */
  readonly instances: ReadonlyMap<string, readonly NamedInstance[]>;
}

export interface ServedGuest extends Pick<EgressGuest, 'id' | 'projectId' | 'bridge' | 'subnet' | 'allow' | 'reachable'> {
  readonly address: string;
  readonly reachableOnLink: EgressGuest['reachable'];
  /** The entries by their stand-in addresses. */
  readonly standIns: Readonly<Record<string, string>>;
  readonly instances: readonly NamedInstance[];
  /** The DNS server of its network, if that is asked first. */
  readonly nameserver: string | undefined;
}

export interface GatewayState extends Pick<GatewaySettings, 'nameservers' | 'ownSubnets' | 'internal'> {
  readonly guests: readonly ServedGuest[];
}

/** One line of JSON each way on the control socket. */
export type ResolverRequest = { readonly do: 'load' } | { readonly do: 'names'; readonly guest: string };

export interface ResolverReply {
  readonly version: number;
  /** The state is in effect, but a part of the resolver does not work. */
  readonly problem?: string | undefined;
  /** The names that the guest has looked up, by address. */
  readonly names?: Readonly<Record<string, string>>;
}

function hostNameservers(): string[] {
  const lines = (readSmallFile('/etc/resolv.conf') ?? '').matchAll(/^nameserver\s+([^\s%]+)(?!\S)/gm);
  const addresses = [...lines].map(([, address = '']) => address).filter((address) => isIP(address) !== 0);
  return addresses.length > 0 ? addresses : ['127.0.0.1'];
}

function rulesOf({ allow, projectId }: EgressGuest, ceilings: GatewaySettings['ceilings']): readonly EgressRule[] {
  const ceiling = ceilings.get(projectId);
  if (ceiling === undefined) return allow;
  const listed = new Set(ceiling.map(formatEgressRule));
  return allow.flatMap((rule) => (listed.has(formatEgressRule(rule)) ? rule : commonEgress([[rule], ceiling])));
}

/** The firewall of a restricted project does not see the gateway's connections. The resolver itself judges private addresses. */
function reachableOf({ projectId, reachable }: EgressGuest, settings: GatewaySettings): EgressGuest['reachable'] {
  const grants = settings.closedProjects.get(projectId);
  if (grants === undefined) return reachable;
  const publicLans = subnetsWithout(settings.lans, [...PRIVATE_IPV4, ...settings.ownSubnets]);
  const closedAt = (port: number): string[] =>
    subnetsWithout(
      publicLans,
      grants.filter((grant) => (grant.port ?? port) === port).map(({ addresses }) => addresses),
    );
  return Object.fromEntries(Object.entries(reachable).map(([port, subnets]) => [port, subnetsWithout(subnets, closedAt(Number(port)))]));
}

export function gatewayState(guests: readonly EgressGuest[], settings: GatewaySettings): GatewayState {
  const { nameservers, ownSubnets, internal } = settings;
  const served = (guest: EgressGuest, address: string): ServedGuest => {
    const { id, projectId, bridge, subnet, reachableOnLink = {} } = guest;
    const allow = rulesOf(guest, settings.ceilings);
    return {
      id,
      projectId,
      address,
      bridge,
      subnet,
      allow,
      reachable: reachableOf(guest, settings),
      reachableOnLink,
      standIns: Object.fromEntries(standInsOf(guest.allow)),
      instances: (settings.instances.get(id) ?? []).filter(({ entry }) => allow.some(({ name }) => name === entry)),
      nameserver: nameservers.length > 0 ? undefined : routerOf(guest),
    };
  };
  return {
    nameservers: nameservers.length > 0 ? nameservers : hostNameservers(),
    ownSubnets,
    internal,
    guests: guests.flatMap((guest) => (guest.address === undefined ? [] : served(guest, guest.address))),
  };
}
