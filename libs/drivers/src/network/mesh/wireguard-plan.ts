/** What `mesh.encrypted` makes of a tunnel: VXLAN between link-local addresses of a WireGuard interface (decision 81). */
import { isTrue } from '@incus/api/values/go-text.js';
import type { MeshMember } from '../config/mesh-spec.js';
import { wireguardNameOf } from '../links/host-names.js';

type Config = Readonly<Record<string, string>>;

/** Not WireGuard's usual port, which a VPN of the host may have. */
export const WIREGUARD_PORT = 51849;

export interface WireguardEnd {
  readonly nodeId: number;
  /** Empty for a member that has published none. */
  readonly publicKey: string;
  /** Inside WireGuard. */
  readonly address: string;
  /** On the underlay. */
  readonly endpoint: string;
}

/** A member's WireGuard interface. Networks with the same port share it. */
export interface WireguardPlan {
  readonly name: string;
  readonly port: number;
  readonly own: WireguardEnd;
  /** The other members that have a key. */
  readonly peers: readonly WireguardEnd[];
  /** The underlay addresses of all members. */
  readonly endpoints: readonly string[];
}

export const ENCRYPTED_KEY = 'mesh.encrypted';

export const isEncrypted = (config: Config): boolean => isTrue(config[ENCRYPTED_KEY]);

/** Ends each refusal for lack of WireGuard. */
export const PLAIN_CHOICE = `If you trust the LAN between the members, give the network ${ENCRYPTED_KEY}=false instead`;

/** @param others The members that a plain tunnel would reach. @returns Undefined until this member has published its key. */
export function wireguardPlan(config: Config, self: MeshMember, others: readonly MeshMember[]): WireguardPlan | undefined {
  const [own, ends, port] = [endOf(self), others.map(endOf), Number(config['mesh.encryption.port']) || WIREGUARD_PORT];
  if (own.publicKey === '') return undefined;
  const peers = ends.filter(({ publicKey }) => publicKey !== '' && publicKey !== own.publicKey);
  return { name: wireguardNameOf(own.publicKey, port), port, own, peers, endpoints: [own, ...ends].map(({ endpoint }) => endpoint) };
}

const endOf = ({ nodeId, endpoint }: MeshMember): WireguardEnd => ({
  nodeId,
  publicKey: endpoint?.publicKey ?? '',
  address: `fe80::49:${(nodeId >> 16).toString(16)}:${(nodeId & 0xffff).toString(16)}`,
  endpoint: endpoint?.address ?? '',
});

/** The largest packet that WireGuard sends without fragments. It pads to a multiple of 16 bytes. */
export const wireguardPayload = (underlayMtu: number, family: 4 | 6): number => (underlayMtu - (family === 4 ? 60 : 80)) & ~15;
