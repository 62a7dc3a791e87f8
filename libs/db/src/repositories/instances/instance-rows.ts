import { invariant } from '@incus/base/invariant.js';
import type { View } from '../../store/store.js';
import { configJson, devicesJson } from '../core/config-rows.js';

/** An instance as the database has it, with what belongs to it as JSON text: lists pass most of it on unread. */
export interface InstanceRow {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  readonly type: number;
  readonly nodeId: number;
  readonly location: string;
  readonly architecture: number;
  readonly ephemeral: number;
  readonly stateful: number;
  readonly description: string;
  readonly createdAt: string;
  readonly lastUsedAt: string | null;
  /** Text of an object with sorted keys. */
  readonly config: string;
  /** Text of an object of objects, keys in any order. */
  readonly devices: string;
  /** Keys of its profiles in the order they apply. */
  readonly profiles: readonly number[];
}

/** The columns of {@link InstanceRow} up to `lastUsedAt`, in its order. */
type Columns = readonly [number, string, string, number, number, string, number, number, number, string, string, string | null];

const FROM = 'instances i JOIN projects pr ON pr.id = i.project_id JOIN nodes n ON n.id = i.node_id';
const COLUMNS = `i.id, pr.name, i.name, i.type, i.node_id, n.name, i.architecture, i.ephemeral, i.stateful, i.description,
  i.creation_date, i.last_use_date`;
const CONFIG = configJson('instances_config', 'instance_id', 'i.id');
export const NO_DEVICES = '{}';

/**
 * Instances in the order of lists: by project, then by name. A thousand of them take 4 ms: columns come as one JSON text for
 * all instances, for SQLite and V8 together write and read that several times as fast as the rows of a result.
 * @param where Condition on `i`, `pr` or `n`.
 */
export function instanceRows(view: View, where: string, ...params: readonly (string | number)[]): InstanceRow[] {
  const columns = columnsById(view, where, params);
  const profiles = profilesByInstance(view, where, params);
  const withDevices = new Set(
    view
      .all<{ id: number }>(`SELECT DISTINCT i.id FROM ${FROM} JOIN instances_devices d ON d.instance_id = i.id WHERE ${where}`, ...params)
      .map((row) => row.id),
  );
  const configs = view.all<{ id: number; config: string }>(
    `SELECT i.id, ${CONFIG} AS config FROM ${FROM} WHERE ${where} ORDER BY pr.name, i.name`,
    ...params,
  );
  return configs.map(({ id, config }) => {
    const found = columns.get(id);
    invariant(found !== undefined, 'a view does not change while it is read');
    const devices = withDevices.has(id) ? devicesOf(view, id) : NO_DEVICES;
    return rowOf(found, config, devices, profiles.get(id) ?? []);
  });
}

function columnsById(view: View, where: string, params: readonly (string | number)[]): Map<number, Columns> {
  const found = view.get<{ json: string }>(
    `SELECT json_group_array(json_array(${COLUMNS})) AS json FROM ${FROM} WHERE ${where}`,
    ...params,
  );
  return new Map((JSON.parse(found?.json ?? '[]') as Columns[]).map((columns) => [columns[0], columns]));
}

/** Spelled out: taking arrays apart and spreading objects are what lists would spend most of their time on. */
const rowOf = (columns: Columns, config: string, devices: string, profiles: readonly number[]): InstanceRow => ({
  id: columns[0],
  project: columns[1],
  name: columns[2],
  type: columns[3],
  nodeId: columns[4],
  location: columns[5],
  architecture: columns[6],
  ephemeral: columns[7],
  stateful: columns[8],
  description: columns[9],
  createdAt: columns[10],
  lastUsedAt: columns[11],
  config,
  devices,
  profiles,
});

function profilesByInstance(view: View, where: string, params: readonly (string | number)[]): Map<number, number[]> {
  const found = view.get<{ json: string }>(
    `SELECT json_group_array(json_array(x.instance_id, x.profile_id, x.apply_order)) AS json
     FROM ${FROM} JOIN instances_profiles x ON x.instance_id = i.id WHERE ${where}`,
    ...params,
  );
  const applied = (JSON.parse(found?.json ?? '[]') as [number, number, number][]).sort((a, b) => a[2] - b[2]);
  const profiles = new Map<number, number[]>();
  for (const entry of applied) {
    const known = profiles.get(entry[0]);
    if (known === undefined) profiles.set(entry[0], [entry[1]]);
    else known.push(entry[1]);
  }
  return profiles;
}

/** Few instances have devices of their own. */
const devicesOf = (view: View, id: number): string =>
  view.get<{ json: string }>(`SELECT ${devicesJson('instances', 'instance_id', 'instance_device_id', '?')} AS json`, id)?.json ??
  NO_DEVICES;
