import type { OvsdbOperation } from '@incus/drivers/ovsdb/ovsdb-connection.js';
import {
  mapEntries,
  type OvsdbAtom,
  type OvsdbRow,
  type OvsdbValue,
  ovsdbSet,
  referredRows,
  setMembers,
} from '@incus/drivers/ovsdb/ovsdb-values.js';

/** A row of OVN's northbound database with everything that it holds. */
export interface KeptRow {
  readonly table: string;
  readonly uuid: string;
  readonly columns: OvsdbRow;
}

/** The ids of the source's networks and ACLs. */
export interface OverlayObjects {
  /** The prefix of its names in OVN. */
  readonly prefix: 'incus' | 'lxd';
  readonly networks: ReadonlySet<number>;
  readonly acls: ReadonlySet<number>;
}

/** Rows with names that the source gave, and those that only they refer to. @param roots Tables whose rows exist by themselves. */
export function rowsOf(objects: OverlayObjects, all: readonly KeptRow[], roots: ReadonlySet<string>): KeptRow[] {
  const byId = new Map(all.map((row) => [row.uuid, row]));
  const found = new Map<string, KeptRow>();
  const add = (row: KeptRow): void => {
    if (found.has(row.uuid)) return;
    found.set(row.uuid, row);
    for (const value of Object.values(row.columns))
      for (const uuid of referredRows(value)) {
        const part = byId.get(uuid);
        if (part !== undefined && !roots.has(part.table)) add(part);
      }
  };
  for (const row of all) if (roots.has(row.table) && isNamedBy(objects, row.columns)) add(row);
  return [...found.values()];
}

/** Decides by a row's name or, without one, by the switch or ACL in its `external_ids`. */
function isNamedBy({ prefix, networks, acls }: OverlayObjects, columns: OvsdbRow): boolean {
  const texts = [columns['name'], ...Object.values(mapEntries(columns['external_ids']))].map(String);
  const pattern = new RegExp(`^${prefix}[-_](net|acl)(\\d+)(?!\\d)`);
  return texts.some((text) => {
    const [, kind, id] = pattern.exec(text) ?? [];
    return id !== undefined && (kind === 'net' ? networks : acls).has(Number(id));
  });
}

/** Deletes each row explicitly: garbage collection leaves rows that others refer to. */
export const deletionsOf = (rows: readonly KeptRow[]): OvsdbOperation[] =>
  rows.map(({ table, uuid }) => ({ op: 'delete', table, where: [['_uuid', '==', ['uuid', uuid]]] }));

/** Inserts the rows again with new ids. @param isThere Whether a referenced row of a different owner still exists. */
export function insertionsOf(rows: readonly KeptRow[], isThere: (uuid: string) => boolean): OvsdbOperation[] {
  const labels = new Map(rows.map(({ uuid }, index) => [uuid, `row${index}`]));
  const follow = (atom: OvsdbAtom): OvsdbAtom[] => {
    if (!Array.isArray(atom) || atom[0] !== 'uuid') return [atom];
    const label = labels.get(atom[1] as string);
    return label !== undefined ? [['named-uuid', label]] : isThere(atom[1] as string) ? [atom] : [];
  };
  const valueOf = (value: OvsdbValue): OvsdbValue =>
    referredRows(value).length === 0 ? value : ovsdbSet(setMembers(value).flatMap(follow));
  return rows.map(({ table, uuid, columns }) => ({
    ...{ op: 'insert', table, 'uuid-name': labels.get(uuid) },
    row: Object.fromEntries(Object.entries(columns).map(([name, value]) => [name, valueOf(value)])),
  }));
}
