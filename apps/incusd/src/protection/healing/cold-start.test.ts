import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { declareOff, isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import { liftFence, putFence, putLease } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { addFinalMark, beginShutdown } from '@incus/db/repositories/cluster/nodes-shutdowns.repository.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { commitCopy, findReplica, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { copiedPart, planReplication, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { pino } from 'pino';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { AT, insertReplicated } from '../../../../../test/fixtures/replicated-rows.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import type { Peers } from '../../core/member/peers.js';
import { leaseToAwaitMs } from './absent-owner.js';
import { ColdStart } from './cold-start.js';
import { needsConsent } from './copy-holders.js';
import { clock } from '../../core/clock.js';

const planOf = (view: View): ReplicationPlan => planReplication(view, getInstance(view, 'default', 'web'), () => false);
let directory: string;
let store: Store;
let coldStart: ColdStart;
let ids: { readonly a: number; readonly b: number };
let isServing: boolean;
let presence: { readonly phase: string } | undefined;
let nowMs: number;

/** This daemon has just started. `web` is on `a`, and has a copy on `b`. */
beforeEach(async () => {
  directory = makeMemoryFolder('incus-ts-cold-');
  store = await openStore(join(directory, 'db.bin'), Date.now());
  ids = await store.transaction(async (tx) => {
    const { id, a, b } = await insertReplicated(tx);
    const copy = { mark: 'm', sentBytes: 0, durationMs: 0, takenAt: AT, volumes: planOf(tx).volumes.map(copiedPart) };
    commitCopy(tx, findReplica(tx, id, b) as ReplicaRecord, a, copy);
    return { a, b };
  });
  isServing = false;
  presence = undefined;
  nowMs = performance.now();
  jest.spyOn(performance, 'now').mockImplementation(() => nowMs);
  const peers = {
    others: () => nodesNow(store),
    isServing: () => isServing,
    isHostUp: () => false,
    presenceOf: () => presence,
  };
  coldStart = new ColdStart(store, peers as unknown as Peers, pino({ level: 'silent' }));
});
afterEach(async () => {
  jest.restoreAllMocks();
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

async function obstacleAfter(seconds: number): Promise<string | undefined> {
  nowMs += seconds * 1000;
  await coldStart.recordAwaited();
  return store.readNow((view) => needsConsent(view, planOf(view), ids.b, Date.parse(AT)));
}

function loseMajority(seconds: number): void {
  const status = { ...store.log.status(), members: [] };
  const spy = jest.spyOn(store.log, 'status').mockReturnValue(status);
  coldStart['observe']();
  nowMs += seconds * 1000;
  coldStart['observe']();
  spy.mockRestore();
}

test('an older copy waits ten minutes for a member that has not returned', async () => {
  expect(await obstacleAfter(0)).toMatch(/newest data is on "a".*waits until 2.*incus cluster mark-off a/);
  expect(await obstacleAfter(599)).toBeDefined();
  expect(await obstacleAfter(2)).toBeUndefined();
});

test('with the former cluster.cold_start_wait of 0 it does not wait', async () => {
  await store.transaction((tx) => writeServerConfig(tx, { 'cluster.cold_start_wait': '0' }));
  expect(await obstacleAfter(0)).toBeUndefined();
});

test('a member that has served is awaited again only after a lasting loss of the majority', async () => {
  await obstacleAfter(0);
  isServing = true;
  expect(await obstacleAfter(1)).toBeDefined();
  presence = { phase: 'serving' };
  expect(await obstacleAfter(1)).toBeUndefined();
  isServing = false;
  loseMajority(2);
  expect(await obstacleAfter(1)).toBeUndefined();
  loseMajority(3600);
  expect(await obstacleAfter(1)).toContain('cold start');
});

test('a final copy does not wait', async () => {
  await store.transaction(async (tx) => beginShutdown(tx, ids.a));
  expect(await obstacleAfter(0)).toContain('before an orderly shutdown');
  await store.transaction(async (tx) => addFinalMark(tx, ids.a, 'm'));
  expect(await obstacleAfter(0)).toBeUndefined();
});

test.each([
  [undefined, 0],
  [900_000, 0],
  [10_000, 10_000],
])('for a member that is marked off with a lease of %s ms, healing waits %d ms', async (leaseMs, awaitedMs) => {
  const { a } = ids;
  await store.transaction(async (tx) => {
    putLease(tx, a, leaseMs);
    beginShutdown(tx, a);
    putFence(tx, { nodeId: a, token: 't', fencedAt: AT });
    declareOff(tx, a);
  });
  expect(await obstacleAfter(0)).toBeUndefined();
  expect(store.readNow((view) => leaseToAwaitMs(view, a))).toBe(awaitedMs);
  await store.transaction(async (tx) => liftFence(tx, a, 't'));
  expect(store.readNow((view) => isDeclaredOff(view, a))).toBe(false);
});

test.each([
  ['fresh', 1, 10_000, undefined],
  ['old', 20, 10_000, 'its replica is older than replication.max_age'],
  ['fresh, but of a member without a lease', 1, undefined, 'its replica is older than replication.max_age'],
])('a power cut of an hour, with a replica that was %s', async (_what, ageMinutes, leaseMs, obstacle) => {
  let wallMs = Date.parse(AT) + ageMinutes * 60_000;
  jest.spyOn(clock, 'nowMs').mockImplementation(() => wallMs);
  await store.transaction(async (tx) => {
    putLease(tx, ids.a, leaseMs);
  });
  isServing = true;
  presence = { phase: 'serving' };
  await obstacleAfter(0);
  isServing = false;
  loseMajority(3600);
  wallMs += 3_600_000;
  await obstacleAfter(0);
  await obstacleAfter(601);
  expect(store.readNow((view) => needsConsent(view, planOf(view), ids.b, wallMs))).toBe(obstacle);
});
