import { expect, test } from '@jest/globals';
import { type ApplyChange, type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import { batchesOf } from './batches.js';

const service = (name: string, ...needs: string[]): ApplyObject => ({ ...bareObject('instance', name), depends_on: needs });
const OBJECTS = [
  bareObject('network', 'net'),
  service('cache'),
  bareObject('volume', 'data'),
  service('db'),
  service('app', 'db'),
  service('mail'),
];

function batches(isClustered: boolean, updated = ''): string[] {
  const rest = { differences: [], needs_restart: [], restarts: false, deletes_data: false, steps: [], undo: [] };
  const changes = OBJECTS.map((one): ApplyChange => ({ ...one, ...rest, action: one.name === updated ? 'update' : 'create' }));
  return batchesOf(changes, OBJECTS, isClustered).map((batch) => batch.map(({ name }) => name).join(' '));
}

test('new services are created side by side, after their networks, volumes and dependencies', () => {
  expect(batches(false)).toEqual(['net', 'data', 'cache db mail', 'app']);
  expect(batches(true)).toEqual(['net', 'data', 'cache', 'db mail', 'app']);
});

test('a plan that also changes something keeps its order', () => {
  expect(batches(false, 'db')).toEqual(OBJECTS.map(({ name }) => name));
});
