import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { RecordKind } from '../../apps/incusd/src/core/changes/records.js';
import { COMBINED_CHANGES } from '../fixtures/interruptions/combined-changes.js';
import { Interrupter } from '../fixtures/interruptions/interrupter.js';
import { SIMPLE_CHANGES } from '../fixtures/interruptions/simple-changes.js';

const HERE = true;

/** A new kind of record needs a change in `fixtures/interruptions`, or a test of its own that is named here. */
const INTERRUPTED: Readonly<Record<RecordKind, typeof HERE | string>> = {
  'instance-creation': HERE,
  'instance-rename': HERE,
  'instance-restore': HERE,
  'instance-update': 'needs a guest that outlives the daemon: test/release/health-checks.test.ts',
  'instance-snapshot': HERE,
  'instance-snapshot-rename': HERE,
  'instance-freeze': HERE,
  'instance-move': HERE,
  'volume-creation': HERE,
  'volume-rename': HERE,
  'volume-restore': HERE,
  'volume-snapshot': HERE,
  'volume-snapshot-rename': HERE,
  'daemon-storage-move': 'changes no pool through its driver: apps/incusd/src/storage/daemon-storage/daemon-storage.test.ts',
  'pool-creation': HERE,
  'cluster-creation': 'needs a member of a cluster: apps/incusd/src/core/changes/cluster-creations.test.ts',
  'bucket-creation': HERE,
  'gateway-change': 'needs Ceph: test/release/cephobject-faults.test.ts',
};

const interrupter = new Interrupter();
beforeAll(() => interrupter.start());
afterAll(() => interrupter.dispose());

test.each(['kill', 'failure'] as const)(
  'a %s at any step of a change that combines features leaves nothing half done',
  async (by) => expect(await interrupter.run(COMBINED_CHANGES, by)).toEqual([]),
  600_000,
);

test('a power cut at any step leaves nothing half done, and each kind of record is recovered', async () => {
  expect(await interrupter.run({ ...SIMPLE_CHANGES, ...COMBINED_CHANGES }, 'power cut')).toEqual([]);
  const expected = Object.entries(INTERRUPTED).flatMap(([kind, where]) => (where === HERE ? [kind] : []));
  expect([...interrupter.recovered].sort()).toEqual(expected.sort());
}, 900_000);
