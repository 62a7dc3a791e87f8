import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import { idsInScope } from '@incus/db/repositories/instances/instance-changes.js';
import { patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { insertMembers, insertProtected, type Members } from '../../../../../test/fixtures/replicated-fleet.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { ClusterInstances } from '../../core/member/own-instances/cluster-instances.js';
import { SLICE } from '../../core/sliced-read.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { FailoverPlans } from '../healing/failover-plans.js';
import { Failovers } from '../healing/failovers.js';
import { SharedFailovers } from '../healing/shared-failovers.js';
import { TargetObstacles } from '../healing/target-obstacles.js';
import { FailoverOutlook } from './failover-outlook.js';
import { SAMPLE } from './kept-answers.js';
import type { Outlooks } from './kept-outlook.js';

const COUNT = 3 * SAMPLE;
const log = pino({ level: 'silent' });

let directory: string;
let store: Store;
let members: Members;
let ids: number[];
let nowMs: number;
let isUp: boolean;
/** The instances whose replicas `b` lacks. */
let missing: Set<number>;
let asked: number;
let planned: string[];
let outlook: FailoverOutlook;

const proxy = (ports: string) => ({ web: { type: 'proxy', listen: `tcp:0.0.0.0:${ports}`, connect: 'tcp:127.0.0.1:80' } });
const nic = (hwaddr: string) => ({ eth0: { type: 'nic', nictype: 'bridged', parent: 'br0', hwaddr } });
const SPREAD = { 'placement.label': 'db', 'placement.policy': 'spread', 'placement.enforcement': 'required' };
const SPECIAL = [
  { devices: proxy('8063') },
  { config: SPREAD },
  { devices: nic('10:66:6a:00:00:01') },
  { config: { 'replication.max_age': '5m' } },
];

function newOutlook(): FailoverOutlook {
  const peers = {
    isServing: () => true,
    isUp: () => isUp,
    isHostUp: () => true,
    isStalled: () => false,
    isFull: () => false,
    presenceOf: () => undefined,
    cutFrom: () => [],
    isReachable: () => true,
  } as never;
  const thisMember = { id: members.b, name: 'b', isClustered: true } as never;
  const lookAtFiles = async (some: number[]) => {
    asked += some.length;
    return Object.fromEntries(some.filter((id) => missing.has(id)).map((id) => [id, 'Its replica is missing']));
  };
  const obstacles = new TargetObstacles(thisMember, peers, { of: lookAtFiles } as never);
  const facts = new PlacementFacts(peers, thisMember);
  const failovers = new Failovers(store, facts, obstacles, log);
  const choose = failovers.choose.bind(failovers);
  jest.spyOn(failovers, 'choose').mockImplementation((view, plan, ...rest) => {
    planned.push(plan.instance.name);
    return choose(view, plan, ...rest);
  });
  const plans = new FailoverPlans(store, failovers, new SharedFailovers(store, {} as never, obstacles, log), facts, peers);
  // The group of this store has one voter, so no member could be lost.
  jest.spyOn(plans as unknown as { obstacleOf(): undefined }, 'obstacleOf').mockReturnValue(undefined);
  return new FailoverOutlook(store, thisMember, new ClusterInstances(store, thisMember, log), plans, obstacles);
}

/** `a` runs `a0` and so on, with replicas on `b`. */
beforeEach(async () => {
  directory = makeMemoryFolder('incus-ts-outlook-');
  store = await openStore(join(directory, 'db.bin'), Date.now());
  members = await store.transaction(insertMembers);
  await store.transaction(async (tx) => {
    for (let at = 0; at < COUNT; at++) await insertProtected(tx, { name: `a${at}`, from: members.a, to: members.b, ...SPECIAL[at] });
  });
  ids = store.readNow((view) => idsInScope(view, 'all'));
  nowMs = Date.now() + 1000;
  jest.spyOn(clock, 'nowMs').mockImplementation(() => nowMs);
  isUp = true;
  missing = new Set();
  asked = 0;
  planned = [];
  outlook = newOutlook();
});
afterEach(async () => {
  jest.restoreAllMocks();
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

const listed = (outlooks: Outlooks) => ids.map((id) => outlooks.get(id)?.outlook);

/** Also compares the outlook with a new one. @returns The instances that it has planned, and those that no longer fail over. */
async function look(): Promise<{ readonly planned: string[]; readonly held: string[] }> {
  planned = [];
  const kept = listed(await outlook.recent());
  const own = [...new Set(planned)];
  expect(kept).toEqual(listed(await newOutlook().all()));
  return { planned: own, held: kept.flatMap((one, at) => (one === undefined || one.status === 'automatic' ? [] : `a${at}`)) };
}

test('callers share one outlook, which reads common facts once and plans in slices', async () => {
  const reads: string[][] = [];
  const readNow = store.readNow.bind(store);
  jest.spyOn(store, 'readNow').mockImplementation((work) =>
    readNow((view) => {
      const own: string[] = [];
      reads.push(own);
      const noted = (sql: string): string => own[own.push(sql) - 1] ?? sql;
      return work({
        revision: view.revision,
        all: (sql, ...rest) => view.all(noted(sql), ...rest),
        get: (sql, ...rest) => view.get(noted(sql), ...rest),
      });
    }),
  );
  const countOf = (statements: readonly string[], text: string): number => statements.filter((sql) => sql.includes(text)).length;
  const [one, other] = await Promise.all([outlook.all(), outlook.all()]);
  expect(other).toBe(one);
  expect(listed(one).map((each) => `${each?.status} ${each?.member}`)).toEqual(Array(COUNT).fill('automatic b'));
  // The instances of a label take two queries: those that have it, and the services that derive it.
  expect(['WITH proxies', 'AS location, json_object'].map((text) => countOf(reads.flat(), text))).toEqual([1, 2]);
  expect(Math.max(...reads.map((own) => countOf(own, 'FROM replicas WHERE instance_id = ?')))).toBe(SLICE);
});

test('a look at rest plans nothing and asks about a sample, while the loss grows with the time', async () => {
  await look();
  nowMs += 60_000;
  asked = 0;
  planned = [];
  const [first] = listed(await outlook.recent());
  expect([planned, asked]).toEqual([[], SAMPLE]);
  expect(first?.loses_seconds).toBeGreaterThan(60);
  expect(await look()).toEqual({ planned: [], held: [] });
});

test('a change plans only the instances that it concerns', async () => {
  await look();
  const after = async (change: (tx: Tx) => Promise<unknown>) => {
    await store.transaction(change);
    return look();
  };
  expect(await after(async (tx) => patchInstanceConfig(tx, ids[9] ?? 0, { 'cluster.evacuate': 'stop' }))).toEqual({
    planned: ['a9'],
    held: ['a9'],
  });
  const rival = (name: string, more: object) => after((tx) => insertProtected(tx, { name, from: members.b, ...more }));
  expect(await rival('port', { devices: proxy('7990-8070') })).toEqual({ planned: ['a0'], held: ['a0', 'a9'] });
  expect(await rival('label', { config: SPREAD })).toEqual({ planned: ['a1'], held: ['a0', 'a1', 'a9'] });
  expect(await rival('mac', { devices: nic('10:66:6A:00:00:01') })).toEqual({ planned: ['a2'], held: ['a0', 'a1', 'a2', 'a9'] });
  const deleted = await after(async (tx) => tx.run("DELETE FROM instances WHERE name IN ('port', 'label', 'mac', 'a9')"));
  expect(deleted).toEqual({ planned: ['a0', 'a1', 'a2'], held: [] });
});

test('a commit with only an event plans no instance', async () => {
  await look();
  await store.transaction(async (tx) => tx.emit(lifecycleEvent(undefined, { action: 'config-updated', path: [] })));
  expect((await look()).planned).toEqual([]);
});

test('a replica that passes replication.max_age is planned again without a commit', async () => {
  await look();
  nowMs += 300_000;
  expect(await look()).toEqual({ planned: ['a3'], held: ['a3'] });
  nowMs += 600_000;
  expect((await look()).held).toHaveLength(COUNT);
});

test('a change of a member or a pool plans all instances again', async () => {
  await look();
  isUp = false;
  expect((await look()).held).toHaveLength(COUNT);
  isUp = true;
  expect((await look()).held).toEqual([]);
  await store.transaction(async (tx) => tx.run('DELETE FROM storage_pools_nodes WHERE node_id = ?', members.b));
  expect((await look()).held).toHaveLength(COUNT);
});

test('the list shows one missing replica at once, and a look shows the loss of all', async () => {
  await look();
  missing.add(ids[7] ?? 0);
  expect(listed(await outlook.all()).flatMap((one, at) => (one?.status === 'blocked' ? at : []))).toEqual([7]);
  missing = new Set(ids);
  expect((await look()).held).toHaveLength(COUNT);
});
