import { formatCidr, type IpAddress, parseIp } from '../addresses/ip-address.js';
import { ovsdbSet } from '../../ovsdb/ovsdb-values.js';
import { wantedRow, type WantedRow } from './northbound-rows.js';
import type { OvnNames } from './ovn-names.js';
import type { OvnAcl } from './ovn-network.js';

/** The address sets that the rules of ACLs name: one row for each family, however many rules name a set. */
export function addressSetRows(names: OvnNames, acls: readonly OvnAcl[]): WantedRow[] {
  const sets = new Map(acls.flatMap(({ sets = [] }) => sets.map((set) => [set.id, set.addresses] as const)));
  return [...sets].flatMap(([id, addresses]) =>
    ([4, 6] as const).map((family) => {
      // Stored addresses are canonical, so only those of IPv6 have a colon.
      const own = addresses.filter((address) => address.includes(':') === (family === 6));
      return wantedRow('Address_Set', names.addressSet(id, family), { addresses: ovsdbSet(own.flatMap(networksOf)) });
    }),
  );
}

/** OVN's sets take addresses and networks, but no ranges. */
export function networksOf(entry: string): string[] {
  if (!entry.includes('-')) return [entry];
  const [first, last] = entry.split('-').map(parseIp);
  return first === undefined || last === undefined ? [] : cover(first, last.value);
}

/** The fewest networks that hold exactly the addresses of a range. */
function cover({ family, value: first }: IpAddress, last: bigint): string[] {
  const bits = family === 4 ? 32 : 128;
  const networks: string[] = [];
  for (let value = first; value <= last;) {
    const aligned = value === 0n ? bits : log2(value & -value);
    const hostBits = Math.min(aligned, log2(last - value + 1n));
    networks.push(formatCidr({ address: { family, value }, prefix: bits - hostBits }));
    value += 1n << BigInt(hostBits);
  }
  return networks;
}

const log2 = (value: bigint): number => value.toString(2).length - 1;
