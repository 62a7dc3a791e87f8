import { expect, test } from '@jest/globals';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { startBatches } from './instance-autostart.js';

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
