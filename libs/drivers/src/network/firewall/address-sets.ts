import { run } from '../../host/programs/process.js';
import { addressSetName } from './address-set-names.js';
import { NFT_TABLE } from './nft-network.js';
import { ownRules } from './own-rules.js';

/** Addresses that rules name as `$name`. */
export interface AddressSet {
  readonly name: string;
  readonly addresses: readonly string[];
}

/** The tables whose rules may name sets: `inet` for networks, `bridge` for NICs. */
export type SetTable = 'inet' | 'bridge';

/** Replaces the content of sets in one transaction, and creates missing sets. Rules that name them stay. */
export function addressSetsRuleset(table: SetTable, sets: readonly AddressSet[]): string {
  const at = `${table} ${NFT_TABLE}`;
  const lines = sets.flatMap(({ name, addresses }) =>
    ([4, 6] as const).flatMap((family) => {
      const set = `${at} ${addressSetName(name, family)}`;
      // Stored addresses are canonical, so only those of IPv6 have a colon.
      const own = addresses.filter((address) => address.includes(':') === (family === 6));
      return [
        `add set ${set} { type ipv${family}_addr; flags interval; }`,
        `flush set ${set}`,
        ...(own.length === 0 ? [] : [`add element ${set} { ${own.join(', ')} }`]),
      ];
    }),
  );
  return `${[`add table ${at}`, ...lines].join('\n')}\n`;
}

const ownerOf = (table: SetTable, name: string): string => `address set "${name}" of ${table === 'inet' ? 'networks' : 'NICs'}`;

export const applyAddressSet = (table: SetTable, set: AddressSet): Promise<void> =>
  ownRules.write({ owner: ownerOf(table, set.name), script: addressSetsRuleset(table, [set]) });

/** Whether the firewall has a set. A reload of the host's firewall removes all of them. */
export async function hasAddressSet(table: SetTable, name: string): Promise<boolean> {
  const { exitCode } = await run(['nft', '--terse', 'list', 'set', table, NFT_TABLE, addressSetName(name, 4)]);
  return exitCode === 0;
}

/** Deletes sets. No rule may name them any more. */
export const removeAddressSets = (table: SetTable, names: readonly string[]): Promise<void> =>
  ownRules.remove(
    names.map((name) => ownerOf(table, name)),
    names
      .flatMap((name) => ([4, 6] as const).map((family) => `delete set ${table} ${NFT_TABLE} ${addressSetName(name, family)}\n`))
      .join(''),
  );
