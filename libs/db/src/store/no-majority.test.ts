import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { PATIENCE, Replicas } from '../../../../test/fixtures/replicas.js';
import type { Store } from './store.js';
import { inVirtualTime } from '../../../../test/fixtures/virtual-time.js';

let replicas: Replicas;
let one: Store;

beforeEach(async () => {
  replicas = await Replicas.start();
  [one] = replicas.stores as [Store];
});

afterEach(async () => {
  await replicas.dispose();
});

const append = (store: Store, text: string): Promise<void> =>
  store.transaction(async (tx) => {
    const before = tx.get<{ value: string }>("SELECT value FROM config WHERE key = 'user.n'")?.value ?? '';
    tx.run("INSERT INTO config (key, value) VALUES ('user.n', ?) ON CONFLICT (key) DO UPDATE SET value = excluded.value", before + text);
  });

const leaveAlone = (): void => {
  replicas.group.cutOff('two');
  replicas.group.cutOff('three');
};

const timedTest = (title: string, work: () => Promise<void>): void => test(title, () => inVirtualTime(work));

timedTest('many changes of one row are refused in the time of one, each for the same reason', async () => {
  await replicas.enroll(['alpha', 'beta', 'gamma']);
  await append(one, '.');
  leaveAlone();
  // A real log looks for a leader for a second before it refuses: that it is still looking does not make the outcome unknown.
  replicas.logOf(0).propose = () => new Promise((resolve) => void setTimeout(resolve, 100, 'refused'));
  const startMs = performance.now();
  const changes = await Promise.allSettled(Array.from({ length: 8 }, () => append(one, 'x')));
  expect(performance.now() - startMs).toBeLessThan(2 * PATIENCE.totalMs);
  const message = 'The cluster cannot make changes now: 1 of 3 database members are reachable, missing: beta, gamma';
  const refusal = { kind: 'unavailable', message };
  for (const change of changes) expect(change).toMatchObject({ status: 'rejected', reason: refusal });
  replicas.group.heal();
  expect(await one.read((view) => view.get("SELECT value FROM config WHERE key = 'user.n'"))).toEqual({ value: '.' });
});

timedTest('the store closes at once, although changes wait for a majority', async () => {
  await append(one, '.');
  leaveAlone();
  const changes = Promise.allSettled([append(one, 'a'), append(one, 'b')]);
  const startMs = performance.now();
  await one.close();
  expect(performance.now() - startMs).toBeLessThan(PATIENCE.totalMs / 2);
  expect(await changes).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
});

timedTest('only what may be in the log has an unknown outcome; those behind it are refused in the same time', async () => {
  // As on a leader that does not know yet that it is alone.
  let proposals = 0;
  replicas.group.planProposals(() => (proposals++ === 0 ? { times: 0 } : { fate: 'refused' }));
  const first = append(one, 'a');
  while (proposals === 0) await new Promise((resolve) => setImmediate(resolve));
  const startMs = performance.now();
  leaveAlone();
  const changes = await Promise.allSettled([first, append(one, 'b'), append(one, 'c')]);
  expect(performance.now() - startMs).toBeLessThan(2 * PATIENCE.totalMs);
  expect(changes).toMatchObject(['unknown-outcome', 'unavailable', 'unavailable'].map((kind) => ({ reason: { kind } })));
});

timedTest('who waits long because many change one row does not fail when the majority is away for a moment', async () => {
  // Goal: the limit is on the time without a majority, not on that in the queue.
  // Method: the queue takes three times as long as the limit; in its last third nobody else is there for a quarter of it.
  const count = 30;
  const each = (3 * PATIENCE.totalMs) / count;
  replicas.group.planProposals(() => ({ after: new Promise((resolve) => void setTimeout(resolve, each)) }));
  let done = 0;
  const changes = Array.from({ length: count }, async () => {
    await append(one, 'x');
    if (++done !== (2 * count) / 3) return;
    leaveAlone();
    setTimeout(() => replicas.group.heal(), PATIENCE.totalMs / 4);
  });
  await Promise.all(changes);
  expect(await one.read((view) => view.get("SELECT value FROM config WHERE key = 'user.n'"))).toEqual({ value: 'x'.repeat(count) });
});

test('a member whose disk is full says so, and takes changes only while the caller makes room', async () => {
  await replicas.enroll(['alpha', 'beta', 'gamma']);
  replicas.logOf(0).noteRoom(false);
  const message = "The cluster cannot make changes now: the disk that holds this member's database is full";
  await expect(append(one, 'x')).rejects.toMatchObject({ kind: 'unavailable', message: expect.stringContaining(message) });
  one.acceptWhileFull(true);
  await append(one, 'y');
  one.acceptWhileFull(false);
  await expect(append(one, 'x')).rejects.toThrow(message);
  replicas.logOf(0).noteRoom(true);
  expect(await one.read((view) => view.get("SELECT value FROM config WHERE key = 'user.n'"))).toEqual({ value: 'y' });
});
