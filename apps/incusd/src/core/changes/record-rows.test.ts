import { expect, test } from '@jest/globals';
import { recordOf, rowOf } from './record-rows.js';
import type { JournalRecord, RecordKind } from './records.js';

const place = { pool: 'pool', project: 'team', name: 'web' };
const root = { ...place, type: 'virtual-machine' } as const;
const volume = { ...place, contentType: 'filesystem' } as const;
const block = { ...place, contentType: 'block' } as const;

/** A record, and the columns `type`, `kind`, `snapshot` and `value` that release 0.2.0 writes for it. */
const STORED: { readonly [Kind in RecordKind]: readonly [Omit<JournalRecord<Kind>, 'kind'>, string] } = {
  'instance-creation': [{ volume: root }, 'virtual-machine|presence||'],
  'instance-rename': [{ volume: root, newName: 'db' }, 'virtual-machine|rename||db'],
  'instance-restore': [{ volume: root, generation: 'g' }, 'virtual-machine|restore||g'],
  'instance-update': [{ volume: root, generation: 'g' }, 'virtual-machine|restore|trial|g'],
  'instance-snapshot': [{ volume: root, snapshot: 'trial' }, 'virtual-machine|presence|trial|'],
  'instance-snapshot-rename': [{ volume: root, snapshot: 's', newName: 't' }, 'virtual-machine|rename|s|t'],
  'instance-freeze': [{ volume: root }, 'virtual-machine|freeze||'],
  'instance-move': [{ volume: root, end: 'arrival', token: 'k' }, 'virtual-machine|arrival||k'],
  'volume-creation': [{ volume: block }, 'custom|presence||block'],
  'volume-rename': [
    { volume: block, to: { pool: 'other', project: 'default', name: 'db' } },
    'custom|rename||{"pool":"other","project":"default","name":"db","contentType":"block"}',
  ],
  'volume-restore': [{ volume, decidedBy: { instanceId: 7, generation: 'g' } }, 'custom|restore||{"instanceId":7,"generation":"g"}'],
  'volume-snapshot': [{ volume, snapshot: 's' }, 'custom|presence|s|'],
  'volume-snapshot-rename': [{ volume, snapshot: 's', newName: 'iso' }, 'custom|rename|s|iso'],
  'daemon-storage-move': [{ volume: place }, 'custom|clear||'],
  'pool-creation': [
    { name: 'pool', driver: 'dir', config: { source: '/srv' } },
    'pool|presence||{"driver":"dir","config":{"source":"/srv"}}',
  ],
  'cluster-creation': [{ object: 'network', project: 'default', name: 'br0' }, 'cluster-network|presence||'],
  'bucket-creation': [{ bucket: place }, 'bucket|presence||'],
  'gateway-change': [{ bucket: place, change: { change: 'quota', id: 3 } }, 'gateway-bucket|presence||{"change":"quota","id":3}'],
};

test.each<JournalRecord>([
  { kind: 'instance-snapshot', volume: root, snapshot: 's', replaces: { id: 3, aside: 'replaced-1' } },
  { kind: 'volume-snapshot', volume, snapshot: 's', replaces: { id: 3, aside: 'replaced-1' } },
  { kind: 'volume-restore', volume, decidedBy: { snapshot: 's', formerId: 3 } },
])('the $kind record of a refresh reads back', (record) => expect(recordOf(rowOf(record))).toEqual(record));

test.each(Object.entries(STORED))('a record of kind %s is stored as in release 0.2.0, and reads back', (kind, [fields, columns]) => {
  const record = { kind, ...fields } as JournalRecord;
  const row = rowOf(record);
  expect([row.type, row.kind, row.snapshot, row.value].join('|')).toBe(columns);
  expect(recordOf(row)).toEqual(record);
});
