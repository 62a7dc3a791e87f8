import { isTrue } from '@incus/api/values/go-text.js';
import { familyOf, contains, parseIp } from '../addresses/ip-address.js';
import { type BridgeSettings, bridgeSettings, MTU_DEFAULT } from '../config/bridge-settings.js';
import type { MeshAddresses, MeshMember } from '../config/mesh-spec.js';
import type { NetworkSpec } from '../driver.js';
import { hostNameOf, tunnelNameOf } from '../links/host-names.js';
import { VXLAN_PORT } from './mesh-rules.js';
import { isEncrypted, wireguardPayload, type WireguardPlan, wireguardPlan } from './wireguard-plan.js';

/** The VXLAN interface of a member that has an endpoint. */
export interface MeshTunnel {
  readonly name: string;
  readonly vni: number;
  readonly port: number;
  /** The address that it sends from and receives at. */
  readonly local: string;
  /** The addresses of the other members, by their IDs. */
  readonly remotes: ReadonlyMap<number, string>;
  /** With `mesh.encrypted`: the interface that `local` and `remotes` are on. */
  readonly wireguard?: WireguardPlan;
}

/** What a mesh network is on this member, apart from the ports of NICs. */
export interface MeshPlan {
  readonly spec: NetworkSpec;
  readonly bridge: string;
  readonly settings: BridgeSettings;
  /** The ID of this member. */
  readonly self: number;
  /** Without addresses outside the subnets. */
  readonly members: readonly MeshMember[];
  readonly own: MeshMember | undefined;
  /** Undefined outside a cluster, and on an encrypted network until this member has a key. */
  readonly tunnel: MeshTunnel | undefined;
}

/** Other programs on the same port count their VNIs from 1. */
const VNI_BASE = 0x49_0000;
/** Outer IP and UDP headers, VXLAN, and the inner Ethernet header. */
const OVERHEAD = { 4: 50, 6: 70 } as const;
/** IPv6 needs this much. Over a smaller underlay the tunnel's packets are fragmented. */
const MTU_MIN = 1280;

export function meshPlan(spec: NetworkSpec): MeshPlan {
  const { config, project, mesh: { self, members: stored } = { self: 0, members: [] } } = spec;
  const bridge = hostNameOf(spec);
  const base = bridgeSettings(bridge, config);
  const members = stored.map((member) => withinSubnets(member, base));
  const own = members.find(({ nodeId }) => nodeId === self);
  const settings: BridgeSettings = {
    ...base,
    mtu: Number(config['bridge.mtu']) || underlayMtu(members, isEncrypted(config)),
    otherAddresses: [own?.ipv4 && `${own.ipv4}/32`, own?.ipv6 && `${own.ipv6}/128`].filter((address) => typeof address === 'string'),
    isReservedOnly: true,
    servesHostNames: project === 'default' ? base.servesHostNames : isTrue(config['dns.include_hosts']),
    // A member would not hear which groups the guests of other members have joined.
    snoopsMulticast: false,
    // With it, the kernel answers ARP and neighbour solicitations only from the entries of a VLAN interface.
    filtersVlans: false,
  };
  return { spec, bridge, settings, self, members, own, tunnel: tunnelOf(spec, members, own) };
}

/** The largest packet that all members can send to each other without fragments. */
export function underlayMtu(members: readonly MeshMember[], withWireguard: boolean): number {
  const within = (mtu: number, family: 4 | 6): number =>
    withWireguard ? wireguardPayload(mtu, family) - OVERHEAD[6] : mtu - OVERHEAD[family];
  const limits = members.flatMap(({ endpoint }) => (endpoint === undefined ? [] : [within(endpoint.mtu, familyOf(endpoint.address))]));
  return limits.length === 0 ? within(MTU_DEFAULT, 4) : Math.max(MTU_MIN, Math.min(...limits));
}

function tunnelOf(spec: NetworkSpec, members: readonly MeshMember[], own: MeshMember | undefined): MeshTunnel | undefined {
  const local = own?.endpoint?.address ?? '';
  if (own === undefined || local === '') return undefined;
  const remotes = members.flatMap(({ nodeId, endpoint: { address } = { address: '' } }) =>
    address === '' || address === local || familyOf(address) !== familyOf(local) ? [] : [[nodeId, address] as const],
  );
  const [vni, port] = [(VNI_BASE + spec.id) % 2 ** 24, Number(spec.config['mesh.port']) || VXLAN_PORT];
  const plain = { name: tunnelNameOf(hostNameOf(spec)), vni, port, local, remotes: new Map(remotes) };
  if (!isEncrypted(spec.config)) return plain;
  const others = members.filter(({ nodeId }) => plain.remotes.has(nodeId));
  const wireguard = wireguardPlan(spec.config, own, others);
  const inner = new Map(wireguard?.peers.map(({ nodeId, address }) => [nodeId, address]));
  return wireguard && { ...plain, local: wireguard.own.address, remotes: inner, wireguard };
}

/** A new subnet is applied to one member before the database has the new addresses. */
export function withinSubnets<Port extends MeshAddresses>(port: Port, settings: BridgeSettings): Port {
  const kept = (field: 'ipv4' | 'ipv6'): string | null => {
    const [address, family] = [parseIp(port[field] ?? ''), settings[field]];
    return address && family && contains(family.subnet, address) && address.value !== family.gateway.address.value ? port[field] : null;
  };
  return { ...port, ipv4: kept('ipv4'), ipv6: kept('ipv6') };
}

export const addressesOf = ({ ipv4, ipv6 }: MeshAddresses): string[] => [ipv4, ipv6].filter((address) => address !== null);
