import { listNft } from '../../host/network/nft.js';
import { type FirewallChain, type FirewallRule, type ForwardedPacket, verdictOf } from './foreign-firewall.js';
import { NFT_TABLE } from './nft-network.js';

/** A UDP port of this host that the firewall of a different program has closed. */
export interface BlockedPort {
  readonly port: number;
  /** As `ip filter INPUT`. */
  readonly chain: string;
  /** Commands that open it. */
  readonly remedy: readonly string[];
}

export type ArrivingPacket = ForwardedPacket & { readonly udpPort: number };

/** Reads the host's firewall once. @returns Each port and chain once. */
export async function blockedPorts(packets: readonly ArrivingPacket[], list = listNft): Promise<BlockedPort[]> {
  if (packets.length === 0) return [];
  const chains = (await list(['chains'])).flatMap(({ chain }) => (chain === undefined ? [] : [chain as FirewallChain]));
  const found: BlockedPort[] = [];
  for (const base of chains.filter(({ table, hook, type }) => table !== NFT_TABLE && hook === 'input' && type === 'filter')) {
    const table = await list(['table', base.family, base.table]);
    const rules = table.flatMap(({ rule }) => (rule === undefined ? [] : [rule as FirewallRule]));
    const seen = packets.filter(({ subnet }) => ['inet', subnet.address.family === 4 ? 'ip' : 'ip6'].includes(base.family));
    for (const port of new Set(seen.filter((packet) => verdictOf(base, rules, packet) === 'drop').map(({ udpPort }) => udpPort)))
      found.push({ port, chain: `${base.family} ${base.table} ${base.name}`, remedy: remedyFor(port, base, chains) });
  }
  return found;
}

export const PORT_OPENERS = {
  ufw: (port: number) => [`ufw allow ${port}/udp`],
  firewalld: (port: number) => [`firewall-cmd --permanent --add-port=${port}/udp`, 'firewall-cmd --reload'],
} as const;

function remedyFor(port: number, { family, table, name }: FirewallChain, chains: readonly FirewallChain[]): string[] {
  if (table === 'firewalld') return PORT_OPENERS.firewalld(port);
  if (chains.some((one) => one.family === family && one.table === table && one.name.startsWith('ufw'))) return PORT_OPENERS.ufw(port);
  if (table !== 'filter' || name !== 'INPUT' || family === 'inet')
    return [`nft insert rule ${family} ${table} ${name} udp dport ${port} accept`];
  return [`${family === 'ip6' ? 'ip6tables' : 'iptables'} -I INPUT -p udp --dport ${port} -j ACCEPT`];
}
