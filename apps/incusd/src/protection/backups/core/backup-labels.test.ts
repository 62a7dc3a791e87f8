import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { backupOf, labelsOf, withoutRivals } from './backup-labels.js';
import { newSeries } from './series.js';

const SNAPSHOT = { id: 'a', time: '', size: 0, added: 0 };

test('every name survives as a tag, and cannot pose as another field', () => {
  const random = new Seeded(29);
  const name = (): string =>
    Array.from({ length: random.below(6) }, () => random.pick([...Array.from(',&=%+ "\n/é'), 'incus-project=other'])).join('');
  for (let round = 0; round < 200; round++) {
    const subject = { type: 'custom', project: name(), name: name(), pool: name() } as const;
    const labels = labelsOf(subject, newSeries({ ...subject, kind: 'volume' }), 'm1');
    expect([labels.host, ...labels.tags].join('')).not.toMatch(/[,\s]/);
    expect(backupOf({ ...SNAPSHOT, ...labels })).toMatchObject(subject);
  }
});

test('a snapshot of another program is no backup', () => {
  expect(backupOf({ ...SNAPSHOT, host: 'laptop', tags: ['incus'] })).toBeUndefined();
});

test('a recovery takes the backups of a predecessor, but not those of a server that writes beside us', () => {
  const snapshots = ['old', 'own', 'rival', 'own'].map((writer) => ({ ...SNAPSHOT, host: '', tags: [writer] }));
  expect(withoutRivals(snapshots, ['own']).flatMap(({ tags }) => tags)).toEqual(['old', 'own', 'own']);
});
