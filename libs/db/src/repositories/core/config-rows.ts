import { invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { Tx } from '../../store/store.js';

/** Numbers of device types in the `type` column, as Incus has them. */
export const DEVICE_TYPES = [
  'none',
  'nic',
  'disk',
  'unix-char',
  'unix-block',
  'usb',
  'gpu',
  'infiniband',
  'proxy',
  'unix-hotplug',
  'tpm',
  'pci',
] as const;

const deviceTypeSql = `CASE d.type ${DEVICE_TYPES.map((name, code) => `WHEN ${code} THEN '${name}'`).join(' ')} END`;

/** SQL expression: the key–value rows of an object as one JSON object. One expression per object beats a join per key. */
export const configJson = (table: string, owner: string, id: string): string =>
  `(SELECT json_group_object(key, value) FROM (SELECT key, value FROM ${table} WHERE ${owner} = ${id} ORDER BY key))`;

/** SQL expression: the devices of an object as one JSON object of objects. */
export const devicesJson = (prefix: string, owner: string, deviceColumn: string, id: string): string =>
  `(SELECT json_group_object(d.name, json_set((SELECT json_group_object(key, value) FROM ${prefix}_devices_config WHERE ${deviceColumn} = d.id),
     '$.type', ${deviceTypeSql})) FROM ${prefix}_devices d WHERE d.${owner} = ${id} ORDER BY d.name)`;

/**
 * The contract wants maps sorted by key. Queries ask for that order already, but SQLite promises nothing about the order
 * inside an aggregate: so look, which is cheap, and sort only if need be.
 */
export function sortedMap<V>(map: Readonly<Record<string, V>>): Record<string, V> {
  const keys = Object.keys(map);
  if (keys.every((key, index) => index === 0 || (keys[index - 1] ?? '') < key)) return map as Record<string, V>;
  return Object.fromEntries(keys.sort().map((key) => [key, map[key] as V]));
}

export const parseConfig = (json: string): ConfigMap => sortedMap(JSON.parse(json) as ConfigMap);

export function parseDevices(json: string): DevicesMap {
  const devices = JSON.parse(json) as DevicesMap;
  return sortedMap(Object.fromEntries(Object.entries(devices).map(([name, device]) => [name, sortedMap(device)])));
}

/** Makes the key–value rows of an object match `config`, touching only what differs. Empty values are not stored. */
export function replaceConfig(
  tx: Tx,
  options: { readonly table: string; readonly owner: string; readonly id: number },
  config: ConfigMap,
): void {
  const { table, owner, id } = options;
  const wanted = new Map(Object.entries(config).filter(([, value]) => value !== ''));
  for (const row of tx.all<{ id: number; key: string; value: string }>(`SELECT id, key, value FROM ${table} WHERE ${owner} = ?`, id)) {
    const value = wanted.get(row.key);
    if (value === undefined) tx.run(`DELETE FROM ${table} WHERE id = ?`, row.id);
    else if (value !== row.value) tx.run(`UPDATE ${table} SET value = ? WHERE id = ?`, value, row.id);
    wanted.delete(row.key);
  }
  for (const [key, value] of wanted) {
    tx.run(`INSERT INTO ${table} (id, ${owner}, key, value) VALUES (?, ?, ?, ?)`, tx.nextId(table), id, key, value);
  }
}

/** As {@link configJson} where keys may belong to one member: those of all members and those of the one named by `member`. */
export const memberConfigJson = (table: string, owner: string, id: string, member: string): string =>
  `(SELECT json_group_object(key, value) FROM (SELECT key, value FROM ${table} WHERE ${owner} = ${id}
     AND (node_id IS NULL OR node_id = (SELECT id FROM nodes WHERE name = ${member})) ORDER BY key))`;

/** As {@link replaceConfig} where keys may belong to one member. Rows of other members stay. */
export function replaceMemberConfig(
  tx: Tx,
  options: {
    readonly table: string;
    readonly owner: string;
    readonly id: number;
    readonly memberId: number;
    readonly memberKeys: ReadonlySet<string>;
  },
  config: ConfigMap,
): void {
  const { table, owner, id, memberId, memberKeys } = options;
  const wanted = new Map(Object.entries(config).filter(([, value]) => value !== ''));
  const rows = tx.all<{ id: number; key: string; value: string; node_id: number | null }>(
    `SELECT id, key, value, node_id FROM ${table} WHERE ${owner} = ? AND (node_id IS NULL OR node_id = ?)`,
    id,
    memberId,
  );
  for (const row of rows) {
    const value = memberKeys.has(row.key) === (row.node_id !== null) ? wanted.get(row.key) : undefined;
    if (value === undefined) {
      tx.run(`DELETE FROM ${table} WHERE id = ?`, row.id);
      continue;
    }
    if (value !== row.value) tx.run(`UPDATE ${table} SET value = ? WHERE id = ?`, value, row.id);
    wanted.delete(row.key);
  }
  for (const [key, value] of wanted) {
    const node = memberKeys.has(key) ? memberId : null;
    tx.run(`INSERT INTO ${table} (id, ${owner}, node_id, key, value) VALUES (?, ?, ?, ?, ?)`, tx.nextId(table), id, node, key, value);
  }
}

/** As {@link replaceConfig} for devices, whose `type` key is a column. */
export function replaceDevices(
  tx: Tx,
  options: { readonly prefix: string; readonly owner: string; readonly deviceColumn: string; readonly id: number },
  devices: DevicesMap,
): void {
  const { prefix, owner, deviceColumn, id } = options;
  const rows = tx.all<{ id: number; name: string; type: number }>(`SELECT id, name, type FROM ${prefix}_devices WHERE ${owner} = ?`, id);
  const existing = new Map(rows.map((row) => [row.name, row]));
  for (const row of rows) if (devices[row.name] === undefined) tx.run(`DELETE FROM ${prefix}_devices WHERE id = ?`, row.id);
  for (const [name, device] of Object.entries(devices)) {
    const { type = '', ...config } = device;
    const code = DEVICE_TYPES.findIndex((known) => known === type);
    if (code < 0) throw invalid(`Unsupported device type "${type}"`);
    const row = existing.get(name);
    const deviceId = row?.id ?? tx.nextId(`${prefix}_devices`);
    if (row === undefined) tx.run(`INSERT INTO ${prefix}_devices (id, ${owner}, name, type) VALUES (?, ?, ?, ?)`, deviceId, id, name, code);
    else if (row.type !== code) tx.run(`UPDATE ${prefix}_devices SET type = ? WHERE id = ?`, code, deviceId);
    replaceConfig(tx, { table: `${prefix}_devices_config`, owner: deviceColumn, id: deviceId }, config);
  }
}
