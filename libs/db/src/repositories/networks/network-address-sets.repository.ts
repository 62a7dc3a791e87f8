import { notFound } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { networksAddressSets } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';

export interface AddressSetContent {
  readonly description: string;
  readonly addresses: readonly string[];
  readonly config: ConfigMap;
}

export interface AddressSetRecord extends AddressSetContent {
  readonly id: number;
  readonly project: string;
  readonly name: string;
}

type Row = Record<'project' | 'name' | 'description' | 'addresses' | 'config', string> & { readonly id: number };

const SELECT = `SELECT s.id, pr.name AS project, s.name, s.description, s.addresses,
  ${configJson('networks_address_sets_config', 'network_address_set_id', 's.id')} AS config
  FROM networks_address_sets s JOIN projects pr ON pr.id = s.project_id`;

/** Lists that a stock daemon wrote may be null. */
const record = (row: Row): AddressSetRecord => ({
  ...row,
  addresses: (JSON.parse(row.addresses) as string[] | null) ?? [],
  config: parseConfig(row.config),
});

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

const columns = ({ description, addresses }: AddressSetContent) => ({ description, addresses: JSON.stringify(addresses) });

export async function insertAddressSet(tx: Tx, projectId: number, name: string, content: AddressSetContent): Promise<void> {
  const id = tx.nextId('networks_address_sets');
  await tx.manager.insert(networksAddressSets, { id, project_id: projectId, name, ...columns(content) });
  replaceConfig(tx, { table: 'networks_address_sets_config', owner: 'network_address_set_id', id }, content.config);
}

export async function updateAddressSet(tx: Tx, id: number, content: AddressSetContent): Promise<void> {
  await tx.manager.update(networksAddressSets, { id }, columns(content));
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
