import { filterLabel, type NicFilter } from './nic-filter.js';
import { chain, dropChains, NFT_TABLE } from './nft-network.js';
import { ownRules, type Ruleset } from './own-rules.js';

export interface SourceFilter extends Pick<NicFilter, 'instanceKey' | 'device' | 'hostName'> {
  /** Networks that the instance may send from, in CIDR form. */
  readonly sources: readonly string[];
}

const chainOf = (nic: Pick<NicFilter, 'instanceKey' | 'device'>): string => `src.${filterLabel(nic)}`;

/** Prevents address spoofing on a routed NIC: the host drops packets with any other source address. */
export function sourceFilterRuleset({ hostName, sources, ...nic }: SourceFilter): string {
  const rules = ([4, 6] as const).map((family) => {
    const own = sources.filter((source) => source.includes(':') === (family === 6));
    // Neighbours find each other by link-local addresses.
    const allowed = family === 6 ? [...own, 'fe80::/10'] : own;
    const [word, protocol] = family === 4 ? ['ip', 'ipv4'] : ['ip6', 'ipv6'];
    return `iifname "${hostName}" meta nfproto ${protocol}${allowed.length === 0 ? '' : ` ${word} saddr != { ${allowed.join(', ')} }`} drop`;
  });
  const lines = chain(chainOf(nic), 'filter hook prerouting priority -300', rules);
  return `${[...dropChains('inet', [chainOf(nic)]), `table inet ${NFT_TABLE} {`, ...lines, '}'].join('\n')}\n`;
}

const ownerOf = (nic: Pick<NicFilter, 'instanceKey' | 'device'>): string => `routed NIC "${nic.device}" of "${nic.instanceKey}"`;

export const sourceFilter = (filter: SourceFilter): Ruleset => ({ owner: ownerOf(filter), script: sourceFilterRuleset(filter) });

/** Safe when there is no filter. */
export async function clearSourceFilters(nics: readonly Pick<NicFilter, 'instanceKey' | 'device'>[]): Promise<void> {
  if (nics.length > 0) await ownRules.remove(nics.map(ownerOf), `${dropChains('inet', nics.map(chainOf)).join('\n')}\n`);
}
