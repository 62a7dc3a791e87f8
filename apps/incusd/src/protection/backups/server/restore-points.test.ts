import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ensureBackupJob, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { getBackupRepository, insertBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listSeriesHolders, takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { ResticSnapshot } from '@incus/drivers/restic/restic-snapshots.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { SlicedRead } from '../../../core/sliced-read.js';
import { BackupScheduler } from '../backup-scheduler.js';
import { labelsOf, setTags, volumeTags } from '../core/backup-labels.js';
import { contentsOf } from '../core/repository-contents.js';
import { RestoreOutlook } from '../restore-outlook.js';
import { outlookOf, type RestorePoint } from './restore-points.js';

let slice: DaemonSlice;
const OWN = 'incus-writer=own';
const day = (number: number): string => new Date(Date.UTC(2026, 0, number)).toISOString();
const holder = (name: string) => slice.store.readNow(listSeriesHolders).find((one) => one.name === name)!;

function snapshot(series: string, on: number, more: string[] = [], writer = OWN): ResticSnapshot {
  const { host, tags } = labelsOf(
    { type: series === 'S' ? 'container' : 'custom', project: 'default', pool: 'pool', name: 'former' },
    series,
    '',
  );
  return { id: `${series}${on}`.padEnd(64, '0'), host, tags: [...tags, ...more, writer], time: day(on), size: 0, added: 0 };
}
const PART = { device: 'data', pool: 'pool', name: 'former', series: 'V', dependent: true };
const set = (on: number): ResticSnapshot[] => [
  snapshot('V', on, setTags(`set${on}`, day(on))),
  snapshot('S', on, [...setTags(`set${on}`, day(on)), ...volumeTags([PART], [])]),
];

async function points(snapshots: ResticSnapshot[]): Promise<(RestorePoint | undefined)[]> {
  const repository = slice.store.readNow((view) => getBackupRepository(view, 'r'));
  const listing = { repository, contents: contentsOf(snapshots, repository, [OWN]), problem: '' };
  const { instances, volumes } = await outlookOf(new SlicedRead(slice.store), [listing], Date.now());
  return [instances.get(holder('web').id)?.points[0], volumes.get(holder('data').id)?.points[0]];
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.get(BackupScheduler).stop();
  await slice.addPool();
  for (const name of ['data', 'logs']) await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name });
  const disk = (source: string) => ({ type: 'disk', pool: 'pool', source, path: `/${source}` });
  const devices = { data: { ...disk('data'), dependent: 'true' }, logs: disk('logs') };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, devices }))).toBe('');
  const [web, data] = [holder('web'), holder('data')];
  await slice.store.transaction(async (tx) => {
    insertBackupRepository(tx, { name: 'r', description: '', url: `${slice.dir}/absent`, config: {}, secrets: { password: 'x' } });
    takeSeries(tx, web, 'S');
    takeSeries(tx, data, 'V');
    for (const [kind, state] of [
      ['instance', { succeededAt: day(2) }],
      ['drill', { succeededAt: day(1), failedAt: day(3), error: 'no init' }],
    ] as const) {
      const job = ensureBackupJob(tx, { repositoryId: getBackupRepository(tx, 'r').id, kind, objectId: web.id }, day(1));
      if (job !== undefined) updateBackupJob(tx, { ...job, ...state });
    }
  });
});
afterAll(() => slice.dispose());

test('renamed objects are restorable to the instant of their set, whatever is newer or of a different server', async () => {
  expect(await points([...set(1), ...set(2), snapshot('V', 3), snapshot('S', 4, [], 'incus-writer=other')])).toMatchObject([
    {
      restorableTo: day(2),
      problem: '',
      leftOut: ['pool/logs'],
      drill: { at: day(3), error: 'no init', passedAt: day(1) },
    },
    { restorableTo: day(2), problem: '' },
  ]);
});

test('an incomplete set gives way to an earlier one, and is the reason if there is none', async () => {
  expect((await points([...set(1), ...set(2).slice(1)]))[0]?.restorableTo).toBe(day(1));
  expect((await points(set(2).slice(1)))[0]).toMatchObject({
    restorableTo: undefined,
    problem: expect.stringContaining('pool/former is gone'),
  });
  expect((await points([]))[0]).toMatchObject({ restorableTo: undefined, problem: expect.stringContaining('Its backups are gone') });
});

test('a repository that cannot be listed is the reason, and fails nothing', async () => {
  const { instances, repositories } = await slice.get(RestoreOutlook).all(new AbortController().signal, 5_000);
  expect(repositories).toEqual([{ name: 'r', problem: expect.stringMatching(/"r"|restic/), serverBackupAt: undefined }]);
  expect(instances.get(holder('web').id)?.points).toMatchObject([{ restorableTo: undefined, problem: repositories[0]?.problem }]);
}, 20_000);
