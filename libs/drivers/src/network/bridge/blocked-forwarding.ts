import { uplinkOf } from '../../host/network/ip.js';
import { listNft } from '../../host/network/nft.js';
import { bridgeSettings } from '../config/bridge-settings.js';
import type { NetworkSpec } from '../driver.js';
import { type FirewallChain, type FirewallRule, type ForwardedPacket, remedyFor, verdictOf } from '../firewall/foreign-firewall.js';
import { NFT_TABLE } from '../firewall/nft-network.js';

/** Why instances of a bridge reach nothing beyond this host. */
export interface BlockedForwarding {
  /** The chain that drops their packets, as `ip filter FORWARD`. */
  readonly chain: string;
  /** Commands that let them through. */
  readonly remedy: readonly string[];
}

/** Reads the host's firewall once for all bridges. @returns The chains of other programs that block each network, by its ID. */
export async function blockedForwarding(
  networks: readonly Pick<NetworkSpec, 'id' | 'name' | 'config'>[],
): Promise<ReadonlyMap<number, readonly BlockedForwarding[]>> {
  const found = new Map<number, BlockedForwarding[]>();
  const chains = (await listNft(['chains'])).flatMap(({ chain }) => (chain === undefined ? [] : [chain as FirewallChain]));
  const foreign = chains.filter(({ table, hook, type }) => table !== NFT_TABLE && hook === 'forward' && type === 'filter');
  if (networks.length === 0 || foreign.length === 0) return found;
  const uplinks = { 4: await uplinkOf(4), 6: await uplinkOf(6) };
  for (const base of foreign) {
    const table = await listNft(['table', base.family, base.table]);
    const rules = table.flatMap(({ rule }) => (rule === undefined ? [] : [rule as FirewallRule]));
    for (const { id, name, config } of networks) {
      const packets = packetsOf(name, config, uplinks).filter(({ subnet: { address } }) => sees(base.family, address.family));
      if (packets.every((packet) => verdictOf(base, rules, packet) === 'accept')) continue;
      const blocked = { chain: `${base.family} ${base.table} ${base.name}`, remedy: remedyFor(name, base, chains) };
      found.set(id, [...(found.get(id) ?? []), blocked]);
    }
  }
  return found;
}

const sees = (table: string, family: 4 | 6): boolean => table === 'inet' || table === (family === 4 ? 'ip' : 'ip6');

/** The first packet of an outgoing connection of an instance, and the reply. */
function packetsOf(bridge: string, config: NetworkSpec['config'], uplinks: Readonly<Record<4 | 6, string>>): ForwardedPacket[] {
  const { ipv4, ipv6 } = bridgeSettings(bridge, config);
  return [ipv4, ipv6].flatMap((family): ForwardedPacket[] => {
    if (family?.routing !== true) return [];
    const [{ subnet }, elsewhere] = [family, uplinks[family.subnet.address.family]];
    return [
      { iif: bridge, oif: elsewhere, isReply: false, subnet },
      { iif: elsewhere, oif: bridge, isReply: true, subnet },
    ];
  });
}
