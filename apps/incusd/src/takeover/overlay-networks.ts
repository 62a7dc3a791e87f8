import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { ServerConfigValues } from '@incus/api/server-config.js';
import { Connection } from '@incus/db/store/connection.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { OvnDriver } from '@incus/drivers/network/ovn.driver.js';
import { ownerOf } from '@incus/drivers/network/ovn/northbound-rows.js';
import { networkOfRow } from '@incus/drivers/network/ovn/ovn-names.js';
import { type OvsdbConnection, type OvsdbRemote, withOvsdb } from '@incus/drivers/ovsdb/ovsdb-connection.js';
import { type OvsdbRow, setMembers } from '@incus/drivers/ovsdb/ovsdb-values.js';
import { northboundOf } from '../networks/ovn/ovn-settings.js';
import { localConfig } from './adopt-database.js';
import { takeoverFolder } from './journal.js';
import { deletionsOf, insertionsOf, type KeptRow, type OverlayObjects, rowsOf } from './northbound-copy.js';
import type { SourceServer } from './source-server.js';

const DATABASE = 'OVN_Northbound';
const SWITCH = 'Logical_Switch';
/** How databases store that a network is one of OVN. */
const OVN_TYPE = 3;

/** What the way back needs, on disk before OVN changes. */
interface Kept {
  readonly northbound: OvsdbRemote;
  readonly openVSwitch: OvsdbRemote;
  readonly prefix: OverlayObjects['prefix'];
  readonly networks: readonly number[];
  readonly acls: readonly number[];
  readonly rows: readonly KeptRow[];
}

const keptPath = (dir: string): string => join(takeoverFolder(dir), 'ovn.json');

/** Networks of a source that are in OVN, by their keys. Old versions know none. */
export const overlayNetworks = (source: SourceDatabase): number[] =>
  source
    .rows('networks')
    .filter(({ type }) => type === OVN_TYPE)
    .map(({ id }) => Number(id));

/** @throws Fault `unavailable` when OVN does not answer */
export const requireOvn = (global: SourceDatabase, local: SourceDatabase): Promise<void> =>
  withOvsdb(remotesOf(global, local).northbound, () => Promise.resolve());

/** As the source is configured, and as our daemon will be. */
function remotesOf(global: SourceDatabase, local: SourceDatabase): Pick<Kept, 'northbound' | 'openVSwitch'> {
  const stored = global.rows('config').map(({ key, value }) => [String(key), String(value ?? '')] as const);
  const values = new ServerConfigValues({ ...Object.fromEntries(stored), ...localConfig(local) });
  return { northbound: northboundOf(values), openVSwitch: { addresses: values.text('network.ovs.connection') } };
}

/** What the source has in OVN. */
export async function readOverlays(kind: SourceServer['kind'], global: SourceDatabase, local: SourceDatabase): Promise<KeptRow[]> {
  const objects = objectsOf(kind, global);
  if (objects.networks.size === 0) return [];
  return withOvsdb(remotesOf(global, local).northbound, async (connection) => (await readRows(connection, objects)).rows);
}

/** Stores what the source had in OVN, for `lxd-to-incus --back`. Every member of a cluster does: any of them can be the first to go back. */
export function keepOverlays(
  dir: string,
  kind: SourceServer['kind'],
  global: SourceDatabase,
  local: SourceDatabase,
  rows: readonly KeptRow[],
): void {
  const { prefix, networks, acls } = objectsOf(kind, global);
  const kept: Kept = { ...remotesOf(global, local), prefix, networks: [...networks], acls: [...acls], rows };
  writeFileSync(keptPath(dir), JSON.stringify(kept), { mode: 0o600, flush: true });
}

/**
 * Takes the source's networks out of OVN, where our daemon makes them again under the same names. Its rows are kept for the way back.
 * No instance of the source may run.
 * @returns The rows
 */
export async function takeOverlays(
  dir: string,
  kind: SourceServer['kind'],
  global: SourceDatabase,
  local: SourceDatabase,
): Promise<readonly KeptRow[]> {
  const rows = await readOverlays(kind, global, local);
  if (rows.length === 0) return rows;
  keepOverlays(dir, kind, global, local, rows);
  await withOvsdb(remotesOf(global, local).northbound, (connection) => connection.transact(DATABASE, deletionsOf(rows)));
  return rows;
}

function objectsOf(kind: SourceServer['kind'], global: SourceDatabase): OverlayObjects {
  const acls = global.rows('networks_acls').map(({ id }) => Number(id));
  return { prefix: kind, networks: new Set(overlayNetworks(global)), acls: new Set(acls) };
}

const macOf = (rows: readonly KeptRow[], router: string): string[] =>
  rows
    .filter(({ table, columns }) => table === 'Logical_Router_Port' && /^(int|ext)$/.test(String(columns['name']).replace(router, '')))
    .map(({ columns }) => String(columns['mac']))
    .slice(0, 1);

/** Routers and instances keep the addresses that neighbours know. @param rows Of the source in OVN, while its instances ran. */
export function keepAddresses(taken: Connection, { kind }: Pick<SourceServer, 'kind'>, rows: readonly KeptRow[]): void {
  const withoutMac =
    "SELECT id FROM networks WHERE type = ? AND id NOT IN (SELECT network_id FROM networks_config WHERE key = 'bridge.hwaddr')";
  for (const { id } of taken.all<{ id: number }>(withoutMac, OVN_TYPE))
    for (const mac of macOf(rows, `${kind}-net${id}-lr-lrp-`))
      taken.run("INSERT INTO networks_config (network_id, key, value) VALUES (?, 'bridge.hwaddr', ?)", id, mac);
  // Incus notes them in this key itself. LXD has them in OVN only.
  for (const { columns } of rows.filter(({ table }) => table === 'Logical_Switch_Port')) {
    const [, uuid, device] = /^lxd-net\d+-instance-([0-9a-f-]{36})-(.+)$/.exec(String(columns['name'])) ?? [];
    const words = ['addresses', 'dynamic_addresses']
      .flatMap((column) => setMembers(columns[column]))
      .join(' ')
      .split(' ');
    const addresses = [...new Set(words.filter((word) => isIP(word) !== 0))];
    if (uuid === undefined || addresses.length === 0) continue;
    taken.run(
      `INSERT OR REPLACE INTO instances_config (instance_id, key, value)
       SELECT instance_id, ?, ? FROM instances_config WHERE key = 'volatile.uuid' AND value = ?`,
      ...[`volatile.${device}.last_state.ip_addresses`, addresses.join(), uuid],
    );
  }
}

/**
 * OVN has what the source left there again, and nothing of ours. Safe to repeat, also by other members of a cluster: the first one gives
 * it back, and after that it is the source's.
 * @param database Ours, if there is one.
 */
export async function giveBackOverlays(dir: string, database: string): Promise<void> {
  if (!existsSync(keptPath(dir))) return;
  const kept = JSON.parse(readFileSync(keptPath(dir), 'utf8')) as Kept;
  const networks = new Set([...kept.networks, ...ownNetworks(database)]);
  const driver = new OvnDriver({
    ...{ northbound: () => kept.northbound, openVSwitch: () => kept.openVSwitch },
    ...{ integrationBridge: () => 'br-int', owner: () => '', memberId: () => 0, macSeed: () => '' },
  });
  try {
    await withOvsdb(kept.northbound, async (connection) => {
      const { rows } = await readRows(connection, { prefix: 'incus', networks, acls: new Set() });
      for (const { table, columns } of rows) {
        const id = table === SWITCH && ownerOf(columns) !== undefined ? networkOfRow(String(columns['name'])) : undefined;
        if (id !== undefined) await driver.remove({ id, name: '' });
      }
      await restoreRows(connection, kept);
    });
  } finally {
    driver.close();
  }
  rmSync(keptPath(dir));
}

async function restoreRows(connection: OvsdbConnection, kept: Kept): Promise<void> {
  const name = kept.rows.find(({ table }) => table === SWITCH)?.columns['name'] ?? '';
  const first = { table: SWITCH, where: [['name', '==', name]], columns: ['name'] };
  const isThere = async (): Promise<boolean> => {
    const [result] = await connection.transact(DATABASE, [{ op: 'select', ...first }]);
    return (result?.rows ?? []).length > 0;
  };
  if (await isThere()) return;
  const { rows, ids } = await readRows(connection, {
    ...{ prefix: kept.prefix, networks: new Set(kept.networks), acls: new Set(kept.acls) },
  });
  const gone = new Set(rows.map(({ uuid }) => uuid));
  const isAbsent = { op: 'wait', timeout: 0, ...first, until: '==', rows: [] };
  const restored = insertionsOf(kept.rows, (uuid) => ids.has(uuid) && !gone.has(uuid));
  try {
    await connection.transact(DATABASE, [isAbsent, ...deletionsOf(rows), ...restored]);
  } catch (error) {
    // Another member was faster.
    if (!(await isThere())) throw error;
  }
}

/** Also those that were made since. */
function ownNetworks(database: string): number[] {
  if (!existsSync(database)) return [];
  const own = Connection.open(database, { readonly: true });
  try {
    return own.all<{ id: number }>('SELECT id FROM networks WHERE type = ?', OVN_TYPE).map(({ id }) => id);
  } finally {
    own.close();
  }
}

interface Schema {
  readonly tables: Readonly<Record<string, { readonly isRoot?: boolean; readonly columns: Readonly<Record<string, unknown>> }>>;
}

/** @returns Those of the source, and the ids of all. */
async function readRows(
  connection: OvsdbConnection,
  objects: OverlayObjects,
): Promise<{ readonly rows: KeptRow[]; readonly ids: ReadonlySet<string> }> {
  const { tables } = (await connection.call('get_schema', [DATABASE])) as Schema;
  const names = Object.keys(tables);
  const results = await connection.transact(
    DATABASE,
    names.map((table) => ({ op: 'select', table, where: [], columns: ['_uuid', ...Object.keys(tables[table]?.columns ?? {})] })),
  );
  const all = names.flatMap((table, index) =>
    (results[index]?.rows ?? []).map(({ _uuid: id, ...columns }: OvsdbRow) => ({
      table,
      uuid: String((id as readonly string[])[1]),
      columns,
    })),
  );
  const roots = new Set(names.filter((name) => tables[name]?.isRoot === true));
  return { rows: rowsOf(objects, all, roots), ids: new Set(all.map(({ uuid }) => uuid)) };
}
