import { expect, test } from '@jest/globals';
import { comparisonIn, type ReceiveOrder } from './volume-transfer.js';

test.each([
  ['the first snapshot of a new copy', false, 0, false],
  ['the volume after a snapshot', false, 1, true],
  ['the second pass of a running container', false, 2, true],
  ['the first snapshot of a refresh', true, 0, true],
])('from a stock server, %s (refresh: %s, pass %i) trusts no times of earlier files', (_title, refresh, pass, ignoresTimes) => {
  const order = { type: { method: 'rsync', features: ['xattrs', 'delete'] }, snapshots: ['s'], refresh } as unknown as ReceiveOrder;
  expect(comparisonIn(order, pass)).toEqual({ byChecksum: false, ignoresTimes });
});
