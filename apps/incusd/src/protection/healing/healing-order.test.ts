import { expect, test } from '@jest/globals';
import { inHealingOrder, type LostInstance } from './healing-order.js';
import { ReadyWorkloads } from './ready-workloads.js';
import { StartLanes, STARTS_AT_ONCE } from './start-lanes.js';

const lost = (id: number, more: Partial<LostInstance> = {}): LostInstance => ({
  id,
  project: 'default',
  workload: String(id),
  ran: true,
  hasLabel: false,
  priority: 0,
  isRestricted: false,
  ...more,
});

const orderOf = (...instances: LostInstance[]): number[] => inHealingOrder(instances).map(({ id }) => id);

test('instances that ran come first, and a stack has the highest priority of its services', () => {
  const stack = [lost(2, { workload: 'shop' }), lost(5, { workload: 'shop', priority: 2 })];
  expect(orderOf(lost(1, { ran: false, priority: 9 }), ...stack, lost(3), lost(4, { priority: 1 }))).toEqual([2, 5, 4, 3, 1]);
});

test('a restricted project cannot put its instances before those of other projects', () => {
  const tenant = [1, 2, 3].map((id) => lost(id, { project: 'tenant', isRestricted: true, priority: 100 + id }));
  expect(orderOf(...tenant, lost(4), lost(5), lost(6, { priority: 1 }))).toEqual([6, 3, 4, 2, 5, 1]);
});

test('a service starts when all of its stack was tried, and any other instance at once', () => {
  const started: number[][] = [];
  const stack = [1, 2, 3].map((id) => lost(id, { workload: 'shop' }));
  const ready = new ReadyWorkloads([...stack, lost(4), lost(5, { ran: false })], (some) => started.push(some.map(({ id }) => id)));
  ready.record([1], [1]);
  ready.record([4, 5], [4, 5]);
  ready.record([2], []);
  expect(started).toEqual([[4]]);
  ready.record([3], [3]);
  ready.releaseAll();
  expect(started).toEqual([[4], [1, 3]]);
});

test('a member runs few starts at once, the waiting ones by priority, and holds up no other member', async () => {
  const lanes = new StartLanes();
  const begun: string[] = [];
  let fail = (): void => undefined;
  const gate = new Promise<void>((_resolve, reject) => (fail = () => reject(new Error('failed'))));
  const busy = Promise.allSettled(Array.from({ length: STARTS_AT_ONCE }, () => lanes.run(1, 0, () => gate)));
  const run = (nodeId: number, priority: number, name: string) => lanes.run(nodeId, priority, async () => void begun.push(name));
  const waiting = [run(1, 0, 'low'), run(1, 5, 'high'), run(1, 0, 'last')];
  await run(2, 0, 'elsewhere');
  expect(begun).toEqual(['elsewhere']);
  fail();
  await Promise.all([busy, ...waiting]);
  expect(begun).toEqual(['elsewhere', 'high', 'low', 'last']);
});
