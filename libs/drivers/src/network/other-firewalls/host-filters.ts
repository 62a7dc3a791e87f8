/** Reads what decides about a packet on this host. */
import { networkInterfaces } from 'node:os';
import { ifInstalled, ifPresent } from '../../host/files/if-present.js';
import { type DefaultRoute, defaultRoute } from '../../host/network/ip.js';
import { listNft } from '../../host/network/nft.js';
import { run, runOk } from '../../host/programs/process.js';
import type { IpFamily } from '../addresses/ip-address.js';
import { NFT_TABLE } from '../firewall/nft-network.js';
import { readFile } from '../../host/lanes/files.js';
import { type FilterTable, isOfIptables } from './filter-table.js';
import { parseIptables } from './iptables-listing.js';
import { filteringTables, parseNftTable, type TableHead } from './nft-listing.js';

/** It drops everything for the moment of a reload. */
const FIREWALLD_RELOADING = 'firewalld_policy_drop';

const LISTING = { timeoutMs: 20_000, outputBytesMax: 64 * 1024 * 1024 };

/** The tables of other programs. It takes one process on a host that has none. @throws Fault */
export async function readFilterTables(): Promise<FilterTable[]> {
  const heads = filteringTables(await listNft(['chains'])).filter(({ name }) => name !== NFT_TABLE && name !== FIREWALLD_RELOADING);
  const tables = await Promise.all([...heads.map(readTable), readLegacyTable('ip'), readLegacyTable('ip6')]);
  return tables.filter((table) => table !== undefined);
}

async function readTable(head: TableHead): Promise<FilterTable> {
  const { family, name } = head;
  if (isOfIptables(head)) {
    const program = `${family}tables-nft`;
    const saved = await ifInstalled(run([`${program}-save`, '-t', 'filter'], LISTING));
    // iptables refuses a table with rules that only nft can write.
    if (saved?.exitCode === 0 && /^COMMIT$/m.test(saved.stdout)) return { family, name, program, ...parseIptables(saved.stdout) };
  }
  return parseNftTable(head, await listNft(['table', family, name]));
}

/** Listing a table that does not exist would create it. */
async function readLegacyTable(family: 'ip' | 'ip6'): Promise<FilterTable | undefined> {
  const names = await ifPresent(readFile(`/proc/net/${family}_tables_names`, 'utf8'));
  if (!/^filter$/m.test(names ?? '')) return undefined;
  const program = `${family}tables-legacy`;
  const saved = await ifInstalled(runOk([`${program}-save`, '-t', 'filter'], LISTING));
  return saved === undefined ? undefined : { family, name: 'filter', program, ...parseIptables(saved) };
}

/** Where the packets of other hosts arrive. */
export interface HostLinks {
  readonly uplinks: Readonly<Record<IpFamily, DefaultRoute | undefined>>;
  readonly addresses: readonly { readonly link: string; readonly family: IpFamily; readonly address: string }[];
}

export async function readHostLinks(): Promise<HostLinks> {
  const addresses = Object.entries(networkInterfaces()).flatMap(([label, own = []]) =>
    own.map(({ address, family }) => ({ link: label.replace(/:.*/, ''), address, family: family === 'IPv4' ? 4 : 6 }) as const),
  );
  return { uplinks: { 4: await defaultRoute(4), 6: await defaultRoute(6) }, addresses };
}
