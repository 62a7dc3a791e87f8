import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listItems, quote } from '@incus/api/values/go-text.js';
import type { NetworkZoneRecordEntry } from '@incus/api/networks/network-zone.js';
import { listZoneEntries, type ZoneRecord } from '@incus/db/repositories/networks/network-zones.repository.js';
import type { View } from '@incus/db/store/store.js';
import { MESSAGE_BYTES_MAX } from '../dns/dns-message.js';
import { keyOfName, labelsOf } from '../dns/dns-names.js';
import { encodeValue, ownerName } from '../dns/dns-records.js';
import { checkEntries } from './zone-checks.js';

/** Refuses zones and records that no DNS server could serve. Stored values are not checked again while they are unchanged. */

type Entries = readonly NetworkZoneRecordEntry[];

/** @throws Fault `invalid` */
export function requireDnsName(name: string): void {
  if (labelsOf(`${name}.`) === undefined)
    throw invalid(`Invalid DNS name ${quote(name)}: each label must have 1 to 63 bytes, the name at most 253, and no final dot`);
}

/** @throws Fault `invalid` */
export function checkNameServers(config: ConfigMap, former: ConfigMap = {}): void {
  const stored = new Set(listItems(former['dns.nameservers']));
  const wrong = listItems(config['dns.nameservers']).find((server) => !stored.has(server) && encodeValue('NS', server) === undefined);
  if (wrong !== undefined) throw invalid(`Invalid value for config option "dns.nameservers": ${quote(wrong)} is not a DNS name`);
}

/** @param stored The record's entries before this change. @throws Fault `invalid` */
export function checkRecordEntries(view: View, zone: ZoneRecord, name: string, entries: Entries, stored: Entries = []): void {
  const idOf = ({ type, ttl, value }: NetworkZoneRecordEntry): string => JSON.stringify([type, ttl ?? 0, value]);
  const unmatched = new Set(stored.map(idOf));
  const isKept = entries.map((entry) => unmatched.delete(idOf(entry)));
  const [added, kept] = [entries.filter((_, at) => !isKept[at]), entries.filter((_, at) => isKept[at])];
  if (added.length === 0) return;
  checkEntries(added, kept);
  const owner = ownerName(name, zone.name);
  requireDnsName(owner);
  // Records whose names differ only in letter case are one name in the DNS.
  const key = keyOfName(owner);
  const twins = listZoneEntries(view, zone.id).filter(
    (other) => other.name !== name && keyOfName(ownerName(other.name, zone.name)) === key,
  );
  const all = [...entries, ...twins.flatMap((twin) => twin.entries ?? [])];
  for (const type of new Set(added.map(typeOf))) {
    const error = conflictOf(type, all, name === '@');
    if (error !== undefined) throw invalid(`Cannot add the ${type} entry to ${quote(owner)}: ${error}`);
  }
}

const typeOf = ({ type }: NetworkZoneRecordEntry): string => type.toUpperCase();

/** The compressed name, type, class, TTL and length that precede each value in an answer. */
const ENTRY_HEADER_BYTES = 12;

/** @param all All entries with the same name. */
function conflictOf(type: string, all: Entries, isTop: boolean): string | undefined {
  const same = all.filter((entry) => typeOf(entry) === type);
  if (type === 'SOA') return 'the server generates the SOA record of a zone';
  if (type === 'CNAME' && isTop) return 'the top of a zone cannot be a CNAME. Use A and AAAA entries';
  if (all.length > 1 && all.some((entry) => typeOf(entry) === 'CNAME')) return 'a name with a CNAME can have no other entry';
  if (type === 'DNAME' && same.length > 1) return 'a name can have only one DNAME';
  const bytes = same.reduce((sum, { value }) => sum + ENTRY_HEADER_BYTES + (encodeValue(type, value)?.data.length ?? 0), 0);
  return bytes > MESSAGE_BYTES_MAX ? `its ${type} entries need ${bytes} bytes, and a DNS answer holds ${MESSAGE_BYTES_MAX}` : undefined;
}
