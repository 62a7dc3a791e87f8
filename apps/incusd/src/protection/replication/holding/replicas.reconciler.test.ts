import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import type { ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { makeMemoryFolder } from '../../../../../../test/fixtures/memory-folder.js';
import { insertMembers, insertProtected, type Members } from '../../../../../../test/fixtures/replicated-fleet.js';
import { openStore } from '../../../../../../test/fixtures/store.js';
import { until } from '../../../../../../test/fixtures/until.js';
import { ReplicasReconciler } from './replicas.reconciler.js';

const COUNT = 12;
const PATIENCE_MS = 20_000;

let directory: string;
let store: Store;
let members: Members;
let ids: number[];
let reconciler: ReplicasReconciler;
/** The instances whose work has begun, in that order. */
let begun: number[];
let open: () => void;

const setState = (instanceId: number, state: string): Promise<unknown> =>
  store.transaction(async (tx) =>
    tx.run('UPDATE replicas SET state = ? WHERE instance_id = ? AND node_id = ?', state, instanceId, members.b),
  );

/** This is `b`, which has a replica of each instance. Its work waits for `open`. */
beforeEach(async () => {
  directory = makeMemoryFolder('incus-ts-roles-');
  store = await openStore(join(directory, 'db.bin'), Date.now());
  members = await store.transaction(insertMembers);
  ids = [];
  begun = [];
  for (let at = 0; at < COUNT; at++)
    ids.push(await store.transaction((tx) => insertProtected(tx, { name: `a${at}`, from: members.a, to: members.b })));
  const gate = new Promise<void>((resolve) => (open = resolve));
  const work = async ({ instanceId = 0 }: ReplicaRecord): Promise<void> => {
    begun.push(instanceId);
    await gate;
    await setState(instanceId, 'copy');
  };
  const changes = { promote: work, leave: work, sweep: async () => undefined, interruptAll: () => open() };
  reconciler = new ReplicasReconciler(
    store,
    { id: members.b, isClustered: true } as never,
    changes as never,
    {} as never,
    pino({ level: 'silent' }),
  );
  reconciler.start();
});
afterEach(async () => {
  jest.restoreAllMocks();
  await reconciler.stop();
  await store.close();
  rmSync(directory, { recursive: true, force: true });
});

test('a promotion reads only its own row, however many are under way', async () => {
  const reads = jest.spyOn(store, 'readNow');
  for (const id of ids) await setState(id, 'promoting');
  expect(begun).toEqual(ids);
  expect(reads.mock.results.flatMap(({ value }) => value)).toHaveLength(COUNT);
});

test('two rescues run at once, and each of the others begins once when a place is free', async () => {
  for (const id of ids) await setState(id, 'diverged');
  expect(begun).toEqual(ids.slice(0, 2));
  open();
  const left = (): unknown[] => store.readNow((view) => view.all("SELECT id FROM replicas WHERE state <> 'copy'"));
  await until(() => left().length === 0, PATIENCE_MS, 'all rescues');
  expect(begun).toEqual(ids);
});
