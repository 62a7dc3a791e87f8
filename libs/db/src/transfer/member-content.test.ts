import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { openStore } from '../../../../test/fixtures/store.js';
import type { Store } from '../store/store.js';
import { deleteNode } from '../repositories/cluster/nodes.repository.js';
import { putOwnContent, putSurroundings, readMemberContent, readServerContent } from './member-content.js';
import { OBJECT_PARTS, readObjects, type StoredObject } from './stored-objects.js';

let slice: DaemonSlice;
let other: Store;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  other = await openStore(join(slice.dir, 'other.bin'));
});
afterAll(async () => {
  await other.close();
  await slice.dispose();
  rmSync(slice.dir, { recursive: true, force: true });
});

/** Rows that say what a member or the cluster does right now, or that are objects themselves. */
const STAYS = [
  'acme_orders',
  'auth_groups_roles',
  'backup_jobs',
  'backup_series',
  'certificates_projects',
  'certificates_tokens_projects',
  'images_charges',
  'instances_deletions',
  'instances_ends',
  'instances_failovers',
  'instances_moves',
  'lease_exemptions',
  'mesh_backends',
  'route_backends',
  'ingress_proxies',
  'projects_upgrade_names',
  'renamed_services',
  'snapshots_absent_volumes',
  'stack_revisions',
  'stack_series',
  'warnings',
  'workflows',
];

test('everything that belongs to an object goes with it', () => {
  const tables = slice.store.readNow((view) =>
    view.all<{ name: string; refers: string }>(
      `SELECT t.name, f."table" AS refers FROM sqlite_schema t JOIN pragma_foreign_key_list(t.name) f WHERE t.type = 'table' ORDER BY t.name`,
    ),
  );
  const objects = Object.keys(OBJECT_PARTS);
  const below = Array.from(JSON.stringify(OBJECT_PARTS).matchAll(/"table":"(\w+)"/g), ([, table]) => table ?? '');
  const known = new Set([...objects, ...below, ...STAYS]);
  const parts = tables.filter(({ refers }) => known.has(refers)).map(({ name }) => name);
  expect(parts.filter((name) => !known.has(name))).toEqual([]);
});

test('another database has it as it was, also when that was done before', async () => {
  const done = async (path: string, body: object): Promise<void> => {
    const answer = await slice.ask('POST', path, body);
    if (answer.status === 202) expect(await slice.outcome(answer)).toBe('');
    else expect(answer.error).toBe('');
  };
  await done('/1.0/storage-pools', { name: 'pool', driver: 'dir', config: { 'user.kept': 'yes' } });
  await done('/1.0/networks', { name: 'net', config: { 'ipv4.address': '10.9.8.1/24', 'ipv6.address': 'none' } });
  await done('/1.0/network-acls', { name: 'acl', ingress: [{ action: 'allow', state: 'enabled' }] });
  await done('/1.0/projects', { name: 'apart', config: { 'features.profiles': 'true', 'features.images': 'false' } });
  await done('/1.0/profiles', { name: 'unused' });
  await done('/1.0/profiles?project=apart', {
    name: 'used',
    config: { 'user.a': 'b' },
    devices: { root: { type: 'disk', path: '/', pool: 'pool' } },
  });
  const eth0 = { type: 'nic', network: 'net', 'security.acls': 'acl' };
  await done('/1.0/instances?project=apart', {
    name: 'c1',
    description: 'said',
    profiles: ['used'],
    config: { 'user.c': 'd' },
    devices: { eth0 },
    source: { type: 'none' },
  });
  await done('/1.0/instances/c1/snapshots?project=apart', { name: 's0', expires_at: '2100-01-01T00:00:00Z' });
  await done('/1.0/storage-pools/pool/volumes/custom', { name: 'v', config: { 'user.v': 'w' } });
  await done('/1.0/storage-pools/pool/volumes/custom/v/snapshots', { name: 'v0' });
  await done('/1.0/networks/net/forwards', { listen_address: '192.0.2.1', config: { 'user.f': 'g' } });

  const content = slice.store.readNow((view) => readMemberContent(view, 1, isSharedPool));
  const names = (objects: typeof content.own): string[] => objects.map(({ table, columns }) => `${table} ${columns['name'] as string}`);
  expect(names(content.own)).toEqual(['storage_volumes c1', 'storage_volumes v', 'instances c1']);
  expect(names(content.surroundings).toSorted()).toEqual([
    'networks net',
    'networks_acls acl',
    'profiles default',
    'profiles default',
    'profiles used',
    'projects apart',
    'projects default',
    'storage_pools pool',
  ]);
  for (const _time of [1, 2]) {
    await putSurroundings(other, content, 1);
    await putOwnContent(other, content, 1);
    expect(other.readNow((view) => readMemberContent(view, 1, isSharedPool))).toEqual(content);
  }
  await other.transaction(async (tx) => {
    tx.run("INSERT INTO nodes (id, name, description, address, schema, api_extensions, arch) VALUES (2, 'two', '', 'two:1', 1, 1, 1)");
  });
  await expect(putOwnContent(other, content, 2)).rejects.toThrow('The cluster has an instance "c1" by now');
});

const nameOf = ({ columns }: StoredObject): unknown => columns['name'] ?? columns['fingerprint'] ?? columns['listen_address'];

test('a server that joins brings forwards, and what lies on pools that others see', async () => {
  const source = join(slice.dir, 'nfs');
  mkdirSync(source);
  await slice.ok('POST', '/1.0/storage-pools', { name: 'shared', driver: 'dir', config: { 'dir.shared': 'true', source } });
  await slice.ok('POST', '/1.0/storage-pools/shared/volumes/custom', { name: 'v2' });
  const root = { type: 'disk', path: '/', pool: 'shared' };
  const c2 = { name: 'c2', devices: { root }, source: { type: 'none' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', c2))).toBe('');
  expect(slice.store.readNow((view) => readMemberContent(view, 1, isSharedPool).own.map(nameOf))).toEqual(['c1', 'v', 'c1']);
  const { own, pools } = slice.store.readNow((view) => ({ ...readServerContent(view, 1), pools: readObjects(view, 'storage_pools', 1) }));
  expect(own.map(nameOf)).toEqual(['c1', 'v', 'v2', 'c2', 'c1', 'c2', '192.0.2.1']);
  await putSurroundings(other, { surroundings: pools, own: [] }, 1);
  for (const _time of [1, 2]) {
    await putOwnContent(other, { own }, 1);
    expect(other.readNow((view) => readServerContent(view, 1).own)).toEqual(expect.arrayContaining([...own]));
  }
});

const row = (table: string, columns: StoredObject['columns'], more: Partial<StoredObject> = {}): StoredObject => ({
  ...{ table, columns, names: {}, ofMember: [], parts: [] },
  ...more,
});
const inDefault = { names: { project_id: ['default'] }, ofMember: ['node_id'] };

test('an instance may have more snapshots than one change of the database holds, and an interruption between them', async () => {
  const snapshot = (name: string): StoredObject => {
    const config = row('instances_snapshots_config', { key: 'cloud-init.user-data', value: '#'.repeat(700_000) });
    return row('instances_snapshots', { name, description: '' }, { parts: [config] });
  };
  const parts = 'a b c d e f g h'.split(' ').map(snapshot);
  const big = row('instances', { name: 'big', architecture: 2, type: 0, description: '' }, { ...inDefault, parts });
  const snapshots = (): unknown[] =>
    other.readNow((view) =>
      view.all('SELECT s.name FROM instances_snapshots s JOIN instances i ON i.id = instance_id WHERE i.name = ?', 'big'),
    );
  await putOwnContent(other, { own: [{ ...big, parts: parts.slice(0, 2) }] }, 1);
  expect(snapshots()).toHaveLength(2);
  await putOwnContent(other, { own: [big] }, 1);
  expect(snapshots()).toEqual('a b c d e f g h'.split(' ').map((name) => ({ name })));
});

test('images that only a removed member had are gone with it', async () => {
  const image = (fingerprint: string): StoredObject =>
    row(
      'images',
      { fingerprint, filename: '', size: 1, architecture: 2, upload_date: '2026-01-01T00:00:00Z' },
      { names: inDefault.names, parts: [row('images_nodes', {}, { ofMember: ['node_id'] })] },
    );
  await putOwnContent(other, { own: [image('both')] }, 1);
  await putOwnContent(other, { own: [image('both'), image('its')] }, 2);
  const images = (): unknown[] => other.readNow((view) => view.all('SELECT fingerprint FROM images ORDER BY fingerprint'));
  expect(images()).toEqual([{ fingerprint: 'both' }, { fingerprint: 'its' }]);
  await other.transaction(async (tx) => deleteNode(tx, 2));
  expect(images()).toEqual([{ fingerprint: 'both' }]);
});
