import type { EgressRule } from '@incus/api/instances/egress-config.js';

/** The allow list of one NIC (decisions 116 and 143). */
export interface NicEgress {
  readonly projectId: number;
  /** Its only source address. Without one, it can send nothing but DHCP requests. */
  readonly address: string | undefined;
  readonly bridge: string;
  readonly bridgeHwaddr: string;
  /** The bridge's IPv4 address, with its prefix length. */
  readonly subnet: string;
  readonly allow: readonly EgressRule[];
  /** For each port of `allow`: the IPv4 subnets that its network and its ACLs let it reach. */
  readonly reachable: Readonly<Record<number, readonly string[]>>;
  /** The same for the instances that `allow` names, which only the NIC's own ACLs restrict. Absent if it names none. */
  readonly reachableOnLink?: Readonly<Record<number, readonly string[]>>;
}

export interface EgressNic extends NicEgress {
  readonly instanceKey: string;
  readonly device: string;
  readonly hostName: string;
  readonly hwaddr: string;
}

export interface EgressGuest extends EgressNic {
  /** Eight hex digits, new at each start. Lists and refusals belong to it, so the next user of the address inherits neither. */
  readonly id: string;
}

/** Above the kernel's range for outgoing connections. */
export const GATEWAY_PORTS = { dns: 61_053, log: 61_054, http: 61_080, tcp: 61_081 } as const;

/** Guests get these addresses where the real one would not lead to the gateway. The range is reserved for benchmarks (RFC 2544). */
export const STAND_INS = '198.18.0.0/15';

/** The host's own address on the NIC's network. */
export const routerOf = ({ subnet }: Pick<NicEgress, 'subnet'>): string => subnet.replace(/\/.*/, '');

/** This bit of a packet's mark says that it came through the port of a NIC with a list, and that its source is true. */
export const EGRESS_MARK = 0x1000;
export const HAS_EGRESS_MARK = `meta mark & ${EGRESS_MARK} != 0`;

/** For an input chain. */
export const TO_EGRESS_GATEWAY = `${HAS_EGRESS_MARK} ct status dnat`;
