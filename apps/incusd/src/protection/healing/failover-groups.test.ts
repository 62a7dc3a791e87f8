import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { pino } from 'pino';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getInstance, insertInstance, patchInstanceConfig, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { commitCopy, findReplica, insertReplica, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import {
  copiedPart,
  failoverObstacle,
  planReplication,
  type ReplicationPlan,
} from '@incus/db/repositories/replication/replication-plans.js';
import { insertStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { AT, insertReplicated, joinServer, KEY } from '../../../../../test/fixtures/replicated-rows.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { inheritCopies } from '../../cluster/members/inherited-copies.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { describeReplication } from '../replication/core/replication-status.js';
import { Failovers } from './failovers.js';
import { isStoppedInVain } from './lease-exemptions.reconciler.js';
import { patchServerConfig } from '@incus/db/repositories/server/server-config.repository.js';

const directory = makeMemoryFolder('incus-ts-groups-');
const ROLLED_BACK = new Error('rolled back');
const RUNNING = { 'volatile.last_state.power': 'RUNNING' };
const ROOT = { root: { type: 'disk', path: '/', pool: 'pool' } };
const VOLUME = { pool: 'pool', project: 'default', description: '', createdAt: AT, config: {} };
let store: Store;

/** The stopped `web` on `a` has the volume `data`, and is to be copied to `b`. */
beforeAll(async () => {
  store = await openStore(join(directory, 'db.bin'), Date.now());
  await store.transaction(async (tx) => {
    await insertReplicated(tx);
    joinServer(tx, 'c');
  });
});
afterAll(async () => {
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

const scenario = (title: string, work: (tx: Tx) => Promise<void>): void =>
  test(title, () =>
    store
      .transaction(async (tx) => {
        await work(tx);
        throw ROLLED_BACK;
      })
      .catch((error: unknown) => (error === ROLLED_BACK ? undefined : Promise.reject(error))),
  );

const planOf = (tx: Tx, name: string): ReplicationPlan => planReplication(tx, getInstance(tx, 'default', name), () => false);
const configure = (tx: Tx, name: string, config: Record<string, string>) => patchInstanceConfig(tx, planOf(tx, name).instance.id, config);
const carried = (tx: Tx, name: string): string[] => planOf(tx, name).volumes.map((volume) => volume.name);

/** It runs, and by default shares `data`. */
async function add(tx: Tx, name: string, member: string, devices = planOf(tx, 'web').instance.devices): Promise<void> {
  const { instance } = planOf(tx, 'web');
  await insertStorageVolume(tx, { ...VOLUME, nodeId: instance.nodeId, type: 'container', contentType: 'filesystem', name });
  const config = { ...RUNNING, 'replication.members': member };
  const project = { id: 1, name: 'default' };
  const instanceId = await insertInstance(tx, { ...instance, project, profileProject: 'default', name, devices, config });
  for (const nodeId of [instance.nodeId, getNode(tx, member).id]) insertReplica(tx, { instanceId, nodeId, key: KEY, since: AT });
}

function copy(tx: Tx, name: string, takenAt = AT): void {
  const { instance, targets, volumes } = planOf(tx, name);
  const state = { mark: 'm', takenAt, sentBytes: 0, durationMs: 0, volumes: volumes.map(copiedPart) };
  for (const { id } of targets) commitCopy(tx, findReplica(tx, instance.id, id) as ReplicaRecord, instance.nodeId, state);
}

/** The failover of `db`, in a group with `web`. */
function outcome(tx: Tx, by: 'healing' | 'hand', webObstacle?: string): string {
  const failovers = new Failovers(store, new PlacementFacts({} as never, { name: 'b' } as never), {} as never, pino({ level: 'silent' }));
  const member = { unavailable: undefined, scheduler: 'all', groups: [], architectures: [2], instanceCount: 0 };
  const candidates = ['b', 'c'].map((name) => ({ ...member, name, pools: new Set(['pool']), networks: new Set<string>() }));
  const db = planOf(tx, 'db');
  const obstacleOn = (_nodeId: number, id: number) => (id === db.instance.id ? undefined : webObstacle);
  const choice = { member: undefined, isLost: true, unaskedAtMs: by === 'hand' ? undefined : Date.parse(AT), obstacleOn };
  const { node, going } = failovers.choose(tx, db, [db, planOf(tx, 'web')], choice, candidates);
  return `${going.map(({ instance }) => instance.name).join(', ')} to ${node.name}`;
}

scenario('a stopped user that copies elsewhere or nowhere neither carries the volume nor blocks', async (tx) => {
  copy(tx, 'web');
  await add(tx, 'db', 'c');
  expect(carried(tx, 'db')).toContain('data');
  copy(tx, 'db');
  expect(outcome(tx, 'healing')).toBe('db to c');
  configure(tx, 'web', { 'replication.members': 'a' });
  expect(carried(tx, 'db')).toContain('data');
});

scenario('a stopped service goes along only if it can', async (tx) => {
  await add(tx, 'db', 'b', ROOT);
  for (const name of ['db', 'web']) copy(tx, name);
  expect(outcome(tx, 'healing')).toBe('db, web to b');
  expect(outcome(tx, 'healing', 'It lacks a device')).toBe('db to b');
});

scenario('healing starts no old replica, and allows for a long interval or threshold', async (tx) => {
  await add(tx, 'db', 'b', ROOT);
  copy(tx, 'web');
  copy(tx, 'db', new Date(Date.parse(AT) - 16 * 60_000).toISOString());
  expect(() => outcome(tx, 'healing')).toThrow('older than replication.max_age');
  expect(outcome(tx, 'hand')).toBe('db, web to b');
  configure(tx, 'db', { 'replication.interval': '10m' });
  expect(outcome(tx, 'healing')).toBe('db, web to b');
  configure(tx, 'db', { 'replication.interval': '' });
  patchServerConfig(tx, { 'cluster.healing_threshold': '900' });
  expect(outcome(tx, 'healing')).toBe('db, web to b');
});

for (const isShared of [false, true])
  scenario(`healing takes a host path only if it is declared shared: ${isShared}`, async (tx) => {
    const conf = { type: 'disk', source: '/srv/conf', path: '/conf', readonly: 'true', 'source.shared': String(isShared) };
    await add(tx, 'db', 'b', { ...ROOT, conf });
    for (const name of ['db', 'web']) copy(tx, name);
    expect(outcome(tx, 'hand')).toBe('db, web to b');
    if (isShared) expect(outcome(tx, 'healing')).toBe('db, web to b');
    else expect(() => outcome(tx, 'healing')).toThrow('source.shared=true');
  });

scenario('a running service without a copy blocks healing, and stays in a failover by hand', async (tx) => {
  await add(tx, 'db', 'b', ROOT);
  configure(tx, 'web', RUNNING);
  copy(tx, 'db');
  expect(() => outcome(tx, 'healing')).toThrow('"web", which has no complete replica');
  expect(outcome(tx, 'hand')).toBe('db to b');
});

scenario('a copy is only as good as that of its carrier', async (tx) => {
  const later = '2026-01-02T00:00:00.000Z';
  await add(tx, 'db', 'b');
  copy(tx, 'db', later);
  const copies = () => describeReplication(tx, planOf(tx, 'db').instance, Date.parse(later)).copies;
  expect(copies()).toMatchObject([{ status: 'pending' }]);
  expect(() => outcome(tx, 'hand')).toThrow('"web", which has no complete replica');
  copy(tx, 'web');
  expect(copies()).toMatchObject([{ status: 'overdue', taken_at: AT }]);
});

scenario('running users of a volume need no lease until they have copies on a common member', async (tx) => {
  configure(tx, 'web', RUNNING);
  await add(tx, 'db', 'c');
  for (const name of ['db', 'web']) copy(tx, name);
  const { id, nodeId } = planOf(tx, 'web').instance;
  expect(isStoppedInVain(tx, id, nodeId)).toBe(true);
  configure(tx, 'db', { 'replication.members': 'b,c' });
  expect(isStoppedInVain(tx, id, nodeId)).toBe(true);
  insertReplica(tx, { instanceId: planOf(tx, 'db').instance.id, nodeId: getNode(tx, 'b').id, key: KEY, since: AT });
  copy(tx, 'db');
  expect(isStoppedInVain(tx, id, nodeId)).toBe(false);
});

scenario('an ISO image that a stopped user of the volume has too goes with the one that ran', async (tx) => {
  const { instance } = planOf(tx, 'web');
  await insertStorageVolume(tx, { ...VOLUME, nodeId: instance.nodeId, type: 'custom', contentType: 'filesystem', name: 'iso' });
  const iso = { type: 'disk', pool: 'pool', source: 'iso', path: '/iso' };
  await updateInstance(tx, instance.id, 'default', { ...instance, devices: { ...instance.devices, iso } });
  copy(tx, 'web');
  await add(tx, 'db', 'b');
  // Only VMs can attach one.
  tx.run("UPDATE storage_volumes SET content_type = 2 WHERE name = 'iso'");
  expect(failoverObstacle(tx, planOf(tx, 'db'))).toBeUndefined();
  expect(carried(tx, 'db')).toEqual(['db', 'data', 'iso']);
  copy(tx, 'db');
  expect(outcome(tx, 'healing')).toBe('db to b');
});

for (const [what, change] of Object.entries({ key: { config: {} }, disk: { devices: ROOT } }))
  scenario(`a forced removal takes a volume from the copy of a carrier that has lost its ${what}`, async (tx) => {
    await add(tx, 'db', 'b');
    for (const name of ['db', 'web']) copy(tx, name);
    const { instance } = planOf(tx, 'web');
    await updateInstance(tx, instance.id, 'default', { ...instance, ...change });
    await inheritCopies(tx, getNode(tx, 'a'), { at: AT, key: KEY });
    expect(planOf(tx, 'db').volumes).toMatchObject([{ location: 'b' }, { name: 'data', location: 'b' }]);
  });
