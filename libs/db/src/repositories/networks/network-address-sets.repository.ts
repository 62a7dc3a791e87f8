import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { networksAddressSets } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';
import { addressColumns, canonicalAddresses, writtenAddresses } from './address-columns.js';

export interface AddressSetContent {
  readonly description: string;
  /** In canonical form, as the firewall and OVN need them. */
  readonly addresses: readonly string[];
  /** As the client spelled them. */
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
  readonly spellings: string | null;
};

const SELECT = `SELECT s.*, pr.name AS project,
  ${configJson('networks_address_sets_config', 'network_address_set_id', 's.id')} AS config
  FROM networks_address_sets s JOIN projects pr ON pr.id = s.project_id`;

function record({ id, project, name, description, ...row }: Row): AddressSetRecord {
  const addresses = canonicalAddresses(row);
  return {
    id,
    project,
    name,
    description,
    addresses,
    config: parseConfig(row.config),
    // The firewall reads sets often, and needs no spellings.
    get written() {
      return writtenAddresses(row, addresses);
    },
  };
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
  if (found === undefined) throw notFound('Network_address_set not found', coded('missing address set'));
  return found;
}

const columns = ({ description, addresses, written }: AddressSetContent): Readonly<Record<string, string | null>> => ({
  description,
  ...addressColumns(addresses, written),
});

export function insertAddressSet(tx: Tx, projectId: number, name: string, content: AddressSetContent): void {
  const id = tx.nextId('networks_address_sets');
  const row = { id, project_id: projectId, name, ...columns(content) };
  const names = Object.keys(row);
  tx.run(`INSERT INTO networks_address_sets (${names.join(', ')}) VALUES (${names.map(() => '?').join(', ')})`, ...Object.values(row));
  replaceConfig(tx, { table: 'networks_address_sets_config', owner: 'network_address_set_id', id }, content.config);
}

export function updateAddressSet(tx: Tx, id: number, content: AddressSetContent): void {
  const row = columns(content);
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
