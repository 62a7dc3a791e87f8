import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { Fault } from '@incus/base/fault.js';
import type { Connection } from '@incus/db/sqlite/connection.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { Northbound } from '@incus/drivers/network/ovn/northbound.js';
import { ownerOf } from '@incus/drivers/network/ovn/own-rows.js';
import { disconnectUplinks } from '@incus/drivers/network/ovn/uplink-links.js';
import { OpenVSwitch } from '@incus/drivers/ovsdb/open-vswitch.js';
import { type OvsdbConnection, type OvsdbRemote, withOvsdb } from '@incus/drivers/ovsdb/ovsdb-connection.js';
import { type OvsdbRow, setMembers } from '@incus/drivers/ovsdb/ovsdb-values.js';
import { northboundOf } from '@incus/incusd-app/networks/ovn/ovn-settings.js';
import { localConfig } from '../database/adopt-database.js';
import { takeoverDirectory } from '@incus/incusd-app/core/config/foreign-state.js';
import { deletionsOf, insertionsOf, type KeptRow, type OverlayObjects, rowsOf } from './northbound-copy.js';
import { forgetReturns, recordReturn, type TakenMember } from './returned-members.js';
import type { SourceServer } from '../host/source-server.js';
import { clusterOf } from '@incus/db/takeover/members.js';
import { overlayNetworks, ovnNetworksWithoutMac, setNicAddresses, setRouterMac } from '@incus/db/takeover/ovn-networks.js';

const DATABASE = 'OVN_Northbound';
const SWITCH = 'Logical_Switch';

/** The data for `--back`, written to disk before OVN changes. */
interface Kept {
  readonly northbound: OvsdbRemote;
  readonly openVSwitch: OvsdbRemote;
  readonly prefix: OverlayObjects['prefix'];
  readonly networks: readonly number[];
  readonly acls: readonly number[];
  readonly rows: readonly KeptRow[];
  /** Undefined for a single server, and in files of earlier versions. */
  readonly member?: TakenMember | undefined;
}

const keptPath = (dir: string): string => join(takeoverDirectory(dir), 'ovn.json');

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

/** Stores what the source had in OVN, for `lxd-to-incus --back`. Every member of a cluster does: any of them may have to restore it. */
export function keepOverlays(
  dir: string,
  kind: SourceServer['kind'],
  global: SourceDatabase,
  local: SourceDatabase,
  rows: readonly KeptRow[],
  member?: TakenMember,
): void {
  const { prefix, networks, acls } = objectsOf(kind, global);
  const kept: Kept = { ...remotesOf(global, local), prefix, networks: [...networks], acls: [...acls], rows, member };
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
  member?: TakenMember,
): Promise<readonly KeptRow[]> {
  const rows = await readOverlays(kind, global, local);
  if (rows.length === 0) return rows;
  keepOverlays(dir, kind, global, local, rows, member);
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
  for (const id of ovnNetworksWithoutMac(taken)) for (const mac of macOf(rows, `${kind}-net${id}-lr-lrp-`)) setRouterMac(taken, id, mac);
  // Incus notes them in this key itself. LXD has them in OVN only.
  for (const { columns } of rows.filter(({ table }) => table === 'Logical_Switch_Port')) {
    const [, uuid, device] = /^lxd-net\d+-instance-([0-9a-f-]{36})-(.+)$/.exec(String(columns['name'])) ?? [];
    const words = ['addresses', 'dynamic_addresses']
      .flatMap((column) => setMembers(columns[column]))
      .join(' ')
      .split(' ');
    const addresses = [...new Set(words.filter((word) => isIP(word) !== 0))];
    if (uuid !== undefined && device !== undefined && addresses.length > 0) setNicAddresses(taken, uuid, device, addresses);
  }
}

const readKept = (dir: string): Kept | undefined =>
  existsSync(keptPath(dir)) ? (JSON.parse(readFileSync(keptPath(dir), 'utf8')) as Kept) : undefined;

/**
 * This server stops using our OVN networks, and gives them back to the source. In a cluster that waits until a majority of the source's
 * voters has gone back: until then the networks serve the instances of the other members. Safe to repeat.
 * @param database Ours, if there is one.
 */
export async function leaveOverlays(dir: string, database: string): Promise<void> {
  const kept = readKept(dir);
  if (kept === undefined) return;
  const { member } = kept;
  const owner = member?.cluster ?? clusterOf(database);
  await disconnectUplinks(new OpenVSwitch(kept.openVSwitch), { cluster: owner, daemon: dir }, () => false).catch((error: unknown) => {
    // A missing Open vSwitch may be the very reason why the takeover failed here.
    if (!(error instanceof Fault) || error.kind !== 'unavailable') throw error;
  });
  const isDue =
    member === undefined ||
    (await withOvsdb(kept.northbound, async (connection) => (await isRestored(connection, kept)) || recordReturn(connection, member)));
  if (isDue) await giveBackOverlays(dir, owner);
}

/**
 * Restores the source's rows in OVN and removes ours. Safe to repeat, also by other members of a cluster.
 * @param cluster The owner of our rows. Default: the cluster that the takeover created.
 */
export async function giveBackOverlays(dir: string, cluster?: string): Promise<void> {
  const kept = readKept(dir);
  if (kept === undefined) return;
  const owner = cluster ?? kept.member?.cluster ?? '';
  const northbound = new Northbound({ remote: () => kept.northbound, owner: () => owner });
  try {
    await northbound.use();
    // Without a database our daemon has never run.
    for (const id of owner === '' ? [] : northbound.networks()) await northbound.remove(id);
    await withOvsdb(kept.northbound, (connection) => restoreRows(connection, kept));
  } finally {
    northbound.close();
  }
  await forgetOverlays(dir);
}

/** Removes the data that was kept for `--back`. */
export async function forgetOverlays(dir: string): Promise<void> {
  const kept = readKept(dir);
  const member = kept?.member;
  if (kept !== undefined && member !== undefined) await withOvsdb(kept.northbound, (connection) => forgetReturns(connection, member));
  rmSync(keptPath(dir), { force: true });
}

const firstSwitch = ({ rows }: Kept) => ({
  table: SWITCH,
  where: [['name', '==', rows.find(({ table }) => table === SWITCH)?.columns['name'] ?? '']],
});

/** Our rows can have the same names as those of the source, but they name an owner. */
async function isRestored(connection: OvsdbConnection, kept: Kept): Promise<boolean> {
  const [result] = await connection.transact(DATABASE, [{ op: 'select', ...firstSwitch(kept), columns: ['external_ids'] }]);
  return (result?.rows ?? []).some((row) => ownerOf(row) === undefined);
}

async function restoreRows(connection: OvsdbConnection, kept: Kept): Promise<void> {
  if (await isRestored(connection, kept)) return;
  const { rows, ids } = await readRows(connection, {
    ...{ prefix: kept.prefix, networks: new Set(kept.networks), acls: new Set(kept.acls) },
  });
  const gone = new Set(rows.map(({ uuid }) => uuid));
  const isAbsent = { op: 'wait', timeout: 0, ...firstSwitch(kept), columns: ['name'], until: '==', rows: [] };
  const restored = insertionsOf(kept.rows, (uuid) => ids.has(uuid) && !gone.has(uuid));
  try {
    await connection.transact(DATABASE, [isAbsent, ...deletionsOf(rows), ...restored]);
  } catch (error) {
    // Another member was faster.
    if (!(await isRestored(connection, kept))) throw error;
  }
}

interface Schema {
  readonly tables: Readonly<Record<string, { readonly isRoot?: boolean; readonly columns: Readonly<Record<string, unknown>> }>>;
}

/** @returns The source's rows, and the ids of all rows. */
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
