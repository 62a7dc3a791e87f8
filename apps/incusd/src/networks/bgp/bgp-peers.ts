import { listNetworks, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';

/** A BGP neighbour that this member announces its routes to. */
export interface BgpPeer {
  /** A link-local one ends with `%INTERFACE`. For BGP unnumbered that is all, until the neighbour is found. */
  readonly address: string;
  readonly asn: number;
  readonly password: string;
  /** Seconds. */
  readonly holdTime: number;
}

const HOLD_TIME = 180;

/**
 * Lists the neighbours of all networks. A neighbour that several networks name has one session, which is signed if any of them has a
 * password. Evacuated members and witnesses have no neighbours.
 * @param onConflict Called for a neighbour that two networks describe differently.
 */
export function bgpPeers(view: View, member: string, onConflict: (address: string) => void): BgpPeer[] {
  if (isEvacuated(view, member) || listNodes(view).some((node) => node.name === member && isWitness(node))) return [];
  const peers = new Map<string, BgpPeer>();
  for (const peer of listNetworks(view, member, undefined).flatMap(peersOf)) {
    const other = peers.get(peer.address);
    if (other !== undefined && JSON.stringify(other) !== JSON.stringify(peer)) onConflict(peer.address);
    peers.set(peer.address, { ...peer, password: peer.password || (other?.password ?? '') });
  }
  return [...peers.values()];
}

/** False while the evacuation runs: instances that are still here need their routes. */
export const isEvacuated = (view: View, member: string): boolean =>
  listNodes(view).some(({ name, state }) => name === member && state === 'evacuated');

export function peersOf({ state, config }: NetworkRecord): BgpPeer[] {
  if (state !== 'created') return [];
  const names = new Set(Object.keys(config).flatMap((key) => /^bgp\.peers\.([^.]+)\.(?:address|interface)$/.exec(key)?.[1] ?? []));
  return [...names].flatMap((name): BgpPeer[] => {
    const get = (key: string): string => config[`bgp.peers.${name}.${key}`] ?? '';
    // Users set keys one by one, so an incomplete neighbour is ignored.
    if (get('address') + get('interface') === '' || get('asn') === '') return [];
    return [
      {
        address: get('address') === '' ? `%${get('interface')}` : canonicalValue(get('address')),
        asn: Number(get('asn')),
        password: get('password'),
        holdTime: Number(get('holdtime')) || HOLD_TIME,
      },
    ];
  });
}
