import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { getInstance, insertInstance, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { commitCopy, findReplica, insertReplica, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { copiedPart, planReplication, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { pino } from 'pino';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { AT, insertReplicated, joinServer, KEY } from '../../../../../test/fixtures/replicated-rows.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { Failovers } from './failovers.js';

const directory = makeMemoryFolder('incus-ts-holders-');
const planOf = (view: View): ReplicationPlan => planReplication(view, getInstance(view, 'default', 'web'), () => false);
let store: Store;

/** `web` is on `a`. Its copy on `b` is two minutes newer than that on `c`, and `twin` with the same label is on `b`. */
beforeAll(async () => {
  store = await openStore(join(directory, 'db.bin'), Date.now());
  await store.transaction(async (tx) => {
    const { id, a, b } = await insertReplicated(tx);
    const c = joinServer(tx, 'c');
    patchInstanceConfig(tx, id, { 'replication.members': 'b,c', 'placement.label': 'web' });
    insertReplica(tx, { instanceId: id, nodeId: c, key: KEY, since: AT });
    const copy = { mark: 'm', sentBytes: 0, durationMs: 0, volumes: planOf(tx).volumes.map(copiedPart) };
    commitCopy(tx, findReplica(tx, id, b) as ReplicaRecord, a, { ...copy, takenAt: '2026-01-01T00:02:00.000Z' });
    commitCopy(tx, findReplica(tx, id, c) as ReplicaRecord, a, { ...copy, takenAt: AT });
    await insertInstance(tx, {
      ...{ project: { id: 1, name: 'default' }, profileProject: 'default', nodeId: b, name: 'twin', type: 'container', architecture: 2 },
      ...{ ephemeral: false, description: '', createdAt: AT, profiles: [], config: { 'placement.label': 'web' }, devices: {} },
    });
  });
});
afterAll(async () => {
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

async function chosen(interval: string, enforcement: string, member?: string, degraded?: string): Promise<string> {
  const keys = { 'replication.interval': interval, 'placement.enforcement': enforcement };
  await store.transaction(async (tx) => patchInstanceConfig(tx, getInstance(tx, 'default', 'web').id, keys));
  const failovers = new Failovers(store, new PlacementFacts({} as never, { name: 'b' } as never), {} as never, pino({ level: 'silent' }));
  const candidates = ['b', 'c'].map((name) => ({
    ...{ name, unavailable: undefined, scheduler: 'all', groups: [], architectures: [2], instanceCount: 0 },
    ...{ pools: new Set(['pool']), networks: new Set<string>() },
    stalled: name === degraded ? [{ kind: 'mount', name: '/nas' }] : [],
  }));
  const plan = store.readNow(planOf);
  return store.readNow(
    (view) => failovers.choose(view, plan, [plan], { member, isLost: true, obstacleOn: () => undefined }, candidates).node.name,
  );
}

test('a preferred rule takes an older copy only if that is within one interval of the newest', async () => {
  expect([await chosen('5m', 'preferred'), await chosen('1m', 'preferred')]).toEqual(['c', 'b']);
});

test('a required rule excludes a copy, also one that the user names', async () => {
  expect(await chosen('1m', 'required')).toBe('c');
  await expect(chosen('1m', 'required', 'b')).rejects.toThrow('b: has "twin" (label "web": spread, required)');
});

test('a holder with a stalled share is avoided only for a copy within one interval of the newest', async () => {
  await store.transaction(async (tx) => patchInstanceConfig(tx, getInstance(tx, 'default', 'web').id, { 'placement.label': 'alone' }));
  expect(await chosen('5m', 'preferred')).toBe('b');
  expect(await chosen('5m', 'preferred', undefined, 'b')).toBe('c');
  expect(await chosen('1m', 'preferred', undefined, 'b')).toBe('b');
});
