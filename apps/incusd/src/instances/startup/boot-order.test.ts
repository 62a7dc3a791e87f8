import { expect, test } from '@jest/globals';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { BootOrder, startBatches } from './boot-order.js';

const instance = (name: string, priority?: number, delay?: number): InstanceRecord =>
  ({
    name,
    expandedConfig: {
      ...(priority === undefined ? {} : { 'boot.autostart.priority': `${priority}` }),
      ...(delay === undefined ? {} : { 'boot.autostart.delay': `${delay}` }),
    },
  }) as unknown as InstanceRecord;

test('instances start in parallel unless a priority or a delay separates them', () => {
  const given = [
    instance('c'),
    instance('a'),
    instance('first', 10),
    instance('b', undefined, 5),
    instance('second', 10),
    instance('late', -1),
  ];
  expect(startBatches(given).map((batch) => batch.map(({ name }) => name))).toEqual([['first', 'second'], ['a', 'b'], ['c'], ['late']]);
});

test("a restricted project waits for the administrator's higher priorities, and its own keys delay no other project", async () => {
  const slice = await DaemonSlice.start();
  const stopping = new AbortController();
  try {
    for (const name of ['a', 'b']) await slice.ok('POST', '/1.0/projects', { name, config: { restricted: 'true' } });
    const of = (project: string, ...described: Parameters<typeof instance>): InstanceRecord => ({ ...instance(...described), project });
    const all = [of('a', 'greedy', 1e6, 86_400), of('a', 'delayed'), of('b', 'app'), of('default', 'router', 10), of('default', 'web')];
    const started: string[] = [];
    await slice.get(BootOrder).start(all, stopping.signal, async ({ name }) => {
      await slice.ok('GET', '/1.0/projects');
      if (name === 'app') expect(started).toContain('router');
      started.push(name);
    });
    expect(started.toSorted()).toEqual(['app', 'greedy', 'router', 'web']);
  } finally {
    stopping.abort();
    await slice.dispose();
  }
});
