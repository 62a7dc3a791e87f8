import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ensureBackupJob, findBackupJob, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { getBackupRepository, insertBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listSeriesHolders, takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { Restic, ResticRun } from '@incus/drivers/restic/restic.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { BackupScheduler } from '../backup-scheduler.js';
import { labelsOf, protectionLabels, setTags, volumeTags } from '../core/backup-labels.js';
import { progressOf } from '../core/work-order.js';
import { checkRecords } from './record-checks.js';
import { RepositoryPruner } from './repository-pruner.js';

let slice: DaemonSlice;
const TIME = '2020-01-01T00:00:00.000Z';
const idOf = (digit: string): string => digit.repeat(64);
const [PART, OLD, NEW] = [idOf('1'), idOf('2'), idOf('3')];
const repository = () => slice.store.readNow((view) => getBackupRepository(view, 'r'));
const holder = (name: string) => slice.store.readNow(listSeriesHolders).find((one) => one.name === name)!;
const volumeJob = () => ({ repositoryId: repository().id, kind: 'volume', objectId: holder('data').id }) as const;

const listed = (id: string, { host, tags }: SnapshotLabels, more: string[] = []) => ({
  id,
  time: TIME,
  hostname: host,
  tags: [...tags, ...more],
});

/** It has a set, and a later backup without the volume. @param whileLocked Runs while the first removal waits for the lock. */
function orderWith(whileLocked?: (snapshots: ReturnType<typeof listed>[]) => void) {
  const web = labelsOf({ type: 'container', project: 'default', pool: 'pool', name: 'web' }, 'S', '');
  const part = { device: 'data', pool: 'pool', name: 'data', series: 'V', dependent: false };
  let snapshots = [
    listed(PART, labelsOf({ ...part, type: 'custom', project: 'default' }, 'V', ''), setTags('set', TIME)),
    listed(OLD, web, [...setTags('set', TIME), ...volumeTags([part], [])]),
    listed(NEW, web),
  ];
  const restic = {
    tags: [],
    async output(args: readonly string[]): Promise<Buffer> {
      const tagged = snapshots.filter(({ tags }) => tags.some((tag) => args.includes(`--tag=${tag}`)));
      return Buffer.from(JSON.stringify(args[0] === 'snapshots' ? tagged : [{ remove: [{ id: OLD }] }]));
    },
    async run(args: readonly string[], { prepare }: ResticRun): Promise<void> {
      if (args[0] !== 'forget') return;
      await prepare?.('');
      whileLocked?.(snapshots);
      await prepare?.('');
      snapshots = snapshots.filter(({ id }) => !args.includes(id));
    },
  } as unknown as Restic;
  const progress = progressOf({ updateMetadata: () => undefined });
  const order = { caller: undefined, repository: repository(), restic, progress, signal: new AbortController().signal };
  return { order, left: () => snapshots.map(({ id }) => id) };
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.get(BackupScheduler).stop();
  await slice.addPool();
  await slice.store.transaction(async (tx) =>
    insertBackupRepository(tx, { name: 'r', description: '', url: `${slice.dir}/absent`, config: {}, secrets: { password: 'x' } }),
  );
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'data' });
  const post = { name: 'web', source: { type: 'none' }, config: { 'backups.repository': 'r', 'backups.keep': '1' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
  const [web, data, key] = [holder('web'), holder('data'), volumeJob()];
  await slice.store.transaction(async (tx) => {
    takeSeries(tx, web, 'S');
    takeSeries(tx, data, 'V');
    updateBackupJob(tx, { ...ensureBackupJob(tx, key, TIME)!, backup: PART, succeededAt: TIME });
  });
});

afterAll(() => slice.dispose());

test('a verification does not miss the last backup of a detached volume that a prune has removed with its set', async () => {
  const { order, left } = orderWith();
  await slice.get(RepositoryPruner).prune(order);
  expect(left()).toEqual([NEW]);
  expect(await checkRecords(slice.store, order, false)).toEqual([]);
  const key = volumeJob();
  expect(slice.store.readNow((view) => findBackupJob(view, key))).toMatchObject({ error: '', succeededAt: null });
});

test('a set that is protected while the prune waits for the lock stays', async () => {
  const { order, left } = orderWith((snapshots) => snapshots.push(listed(idOf('4'), protectionLabels(OLD))));
  expect(await slice.get(RepositoryPruner).prune(order)).toEqual([]);
  expect(left()).toEqual([PART, OLD, NEW, idOf('4')]);
});
