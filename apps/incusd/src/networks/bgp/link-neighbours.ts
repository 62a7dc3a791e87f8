import { messageOf } from '@incus/base/fault.js';
import { ipShow } from '@incus/drivers/host/network/ip.js';
import type { BgpPeer } from './bgp-peers.js';

interface Neighbour {
  readonly dst?: string;
  readonly lladdr?: string;
  /** Present, and null, for a router. */
  readonly router?: null;
}

/** Finds the peers of BGP unnumbered in the host's neighbour table, which learns a router from its advertisements. */
export class LinkNeighbours {
  /** The link-local address of the peer, by `%INTERFACE`. It stays while the table forgets the peer. */
  private readonly found = new Map<string, string>();

  constructor(private readonly warn: (subject: string, message: string) => void) {}

  /** @returns The peer with its whole address; undefined while that is unknown. */
  resolve(peer: BgpPeer): BgpPeer | undefined {
    if (!peer.address.startsWith('%')) return peer;
    const address = this.found.get(peer.address);
    return address === undefined ? undefined : { ...peer, address: address + peer.address };
  }

  /** Looks for the peers among these that are named by their interface. @returns Whether an address has changed. */
  async search(peers: readonly BgpPeer[]): Promise<boolean> {
    let hasChanged = false;
    for (const { address: link } of peers.filter(({ address }) => address.startsWith('%'))) {
      try {
        const address = await onlyNeighbour(link.slice(1));
        hasChanged ||= address !== this.found.get(link);
        this.found.set(link, address);
      } catch (error) {
        this.warn(link.slice(1), `no BGP neighbour on this interface yet: ${messageOf(error)}`);
      }
    }
    return hasChanged;
  }
}

async function onlyNeighbour(name: string): Promise<string> {
  const [entries = []] = await ipShow([`neigh show dev ${name}`]);
  const local = (entries as readonly Neighbour[]).filter(({ dst = '', lladdr }) => dst.startsWith('fe80:') && lladdr !== undefined);
  const routers = local.filter(({ router }) => router !== undefined);
  const [first, second] = routers.length > 0 ? routers : local;
  if (first?.dst === undefined) throw new Error('no link-local address is known; turn on router advertisements at the peer');
  if (second !== undefined) throw new Error('there are several routers; set the address of the peer instead');
  return first.dst;
}
