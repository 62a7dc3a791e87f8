import { notFound } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { networksAddressSets } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';
import { hasTable } from '../core/has-table.js';

export interface AddressSetContent {
  readonly description: string;
  /** In canonical form, as the firewall and OVN need them. */
  readonly addresses: readonly string[];
  /** As the client spelled them. The schema of release 0.2.0 has only the canonical form. */
  readonly written: readonly string[];
  readonly config: ConfigMap;
}

export interface AddressSetRecord extends AddressSetContent {
  readonly id: number;
  readonly project: string;
  readonly name: string;
}

type Row = Record<'project' | 'name' | 'description' | 'addresses' | 'config', string> & {
  readonly id: number;
  readonly spellings?: string | null;
};

const SELECT = `SELECT s.*, pr.name AS project,
  ${configJson('networks_address_sets_config', 'network_address_set_id', 's.id')} AS config
  FROM networks_address_sets s JOIN projects pr ON pr.id = s.project_id`;

function record({ id, project, name, description, ...row }: Row): AddressSetRecord {
  // Lists that a stock daemon wrote may be null.
  const addresses = (JSON.parse(row.addresses) as string[] | null) ?? [];
  const spellings = row.spellings ? (JSON.parse(row.spellings) as Readonly<Record<number, string>>) : undefined;
  const written = spellings === undefined ? addresses : addresses.map((text, index) => spellings[index] ?? text);
  return { id, project, name, description, addresses, written, config: parseConfig(row.config) };
}

/** @param project Undefined: of all projects. */
export const listAddressSets = (view: View, project: string | undefined): AddressSetRecord[] =>
  (project === undefined
    ? view.all<Row>(`${SELECT} ORDER BY pr.name, s.name`)
    : view.all<Row>(`${SELECT} WHERE pr.name = ? ORDER BY s.name`, project)
  ).map(record);

export function findAddressSet(view: View, project: string, name: string): AddressSetRecord | undefined {
  const row = view.get<Row>(`${SELECT} WHERE pr.name = ? AND s.name = ?`, project, name);
  return row === undefined ? undefined : record(row);
}

/** @throws Fault `not-found` */
export function getAddressSet(view: View, project: string, name: string): AddressSetRecord {
  const found = findAddressSet(view, project, name);
  if (found === undefined) throw notFound('Network_address_set not found');
  return found;
}

/** The column shares the size limit of a change with the addresses. A set with more spellings reads back in canonical form. */
const SPELLINGS_LENGTH_MAX = 128 * 1024;

/** The addresses that were not written in canonical form, as a JSON object by their index. */
function spellingsOf({ addresses, written }: AddressSetContent): string | null {
  const differing = written.flatMap((text, index) => (text === addresses[index] ? [] : [[index, text] as const]));
  const json = JSON.stringify(Object.fromEntries(differing));
  return differing.length === 0 || json.length > SPELLINGS_LENGTH_MAX ? null : json;
}

const columns = (view: View, content: AddressSetContent): Readonly<Record<string, string | null>> => ({
  description: content.description,
  addresses: JSON.stringify(content.addresses),
  // The column came with that table.
  ...(hasTable(view, 'backup_series') ? { spellings: spellingsOf(content) } : {}),
});

export function insertAddressSet(tx: Tx, projectId: number, name: string, content: AddressSetContent): void {
  const id = tx.nextId('networks_address_sets');
  const row = { id, project_id: projectId, name, ...columns(tx, content) };
  const names = Object.keys(row);
  tx.run(`INSERT INTO networks_address_sets (${names.join(', ')}) VALUES (${names.map(() => '?').join(', ')})`, ...Object.values(row));
  replaceConfig(tx, { table: 'networks_address_sets_config', owner: 'network_address_set_id', id }, content.config);
}

export function updateAddressSet(tx: Tx, id: number, content: AddressSetContent): void {
  const row = columns(tx, content);
  const changes = Object.keys(row).map((name) => `${name} = ?`);
  tx.run(`UPDATE networks_address_sets SET ${changes.join(', ')} WHERE id = ?`, ...Object.values(row), id);
  replaceConfig(tx, { table: 'networks_address_sets_config', owner: 'network_address_set_id', id }, content.config);
}

export async function renameAddressSet(tx: Tx, id: number, name: string): Promise<void> {
  await tx.manager.update(networksAddressSets, { id }, { name });
}

export async function deleteAddressSet(tx: Tx, id: number): Promise<void> {
  await tx.manager.delete(networksAddressSets, { id });
}

/** Without reading the addresses, which may be tens of thousands. */
export const listAddressSetNames = (view: View): Pick<AddressSetRecord, 'id' | 'project' | 'name'>[] =>
  view.all('SELECT s.id, pr.name AS project, s.name FROM networks_address_sets s JOIN projects pr ON pr.id = s.project_id');
