import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { until } from '../../../../../test/fixtures/until.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { LatePools } from '../../protection/healing/late-pools.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { Journal } from '../../core/changes/journal.js';
import { Recovery } from '../../core/changes/recovery.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  mkdirSync(join(slice.dir, 'common'));
  await slice.ok('POST', '/1.0/storage-pools', {
    name: 'shared',
    driver: 'dir',
    config: { source: join(slice.dir, 'common'), 'dir.shared': 'true' },
  });
  await slice.ok('POST', '/1.0/storage-pools', { name: 'other', driver: 'dir' });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'shared' } } });
});
afterAll(() => slice.dispose());

const outcome = async (method: 'POST' | 'PUT', path: string, body: object): Promise<string> =>
  slice.outcome(await slice.ask(method, `/1.0/instances${path}`, body));
const records = (): string[] => slice.local.journal.list().map(({ kind }) => kind);

/** @returns How to mend the pool. */
async function restoreWithoutEnd(name: string): Promise<() => void> {
  expect([
    await outcome('POST', '', { name, source: { type: 'none' } }),
    await outcome('POST', `/${name}/snapshots`, { name: 's' }),
  ]).toEqual(['', '']);
  const finish = jest.spyOn(slice.pools.volumes, 'finishRestore').mockRejectedValue(new Fault('internal', 'No space'));
  await outcome('PUT', `/${name}`, { restore: 's' });
  expect(records()).toEqual(['restore']);
  return () => finish.mockRestore();
}

test('an instance on a shared pool does not start while a different member would undo its restore', async () => {
  const mend = await restoreWithoutEnd('c1');
  expect(await outcome('PUT', '/c1/state', { action: 'start' })).toContain('No space');
  mend();
  expect([await outcome('PUT', '/c1/state', { action: 'start' }), records()]).toEqual(['', []]);
  expect(await outcome('PUT', '/c1/state', { action: 'stop', force: true })).toBe('');
});

test('a recovery that failed at the start is repeated when its pool is mounted, under the lock of its instance', async () => {
  const mend = await restoreWithoutEnd('c2');
  await slice.get(Recovery).ofKinds('instance-restore');
  mend();
  const { signal } = new AbortController();
  await slice.get(LatePools).catchUp('other', signal);
  expect(records()).toEqual(['restore']);
  const refused = jest.spyOn(slice.get(InstanceRuntime), 'forRecovery').mockRejectedValue(new Fault('conflict', 'Busy'));
  await slice.get(LatePools).catchUp('shared', signal);
  refused.mockRestore();
  expect(records()).toEqual(['restore']);
  await slice.get(LatePools).catchUp('shared', signal);
  expect(records()).toEqual([]);
});

/** @returns How to mend the pool. */
async function restoreWithoutWayBack(name: string): Promise<() => void> {
  await outcome('POST', '', { name, source: { type: 'none' } });
  await outcome('POST', `/${name}/snapshots`, { name: 's' });
  const snapshots = slice.get<InstanceVolumeSnapshots>(InstanceVolumeSnapshots.token as never);
  const commit = jest.spyOn(snapshots, 'restoreRow').mockRejectedValue(new Fault('internal', 'No row'));
  const undo = jest.spyOn(slice.pools.volumes, 'undoRestore').mockRejectedValue(new Fault('internal', 'No space'));
  expect([await outcome('PUT', `/${name}`, { restore: 's' }), records()]).toEqual([expect.stringContaining('No row'), ['restore']]);
  commit.mockRestore();
  return () => undo.mockRestore();
}

test.each([
  ['files', 'DELETE', '/1.0/instances/files/files?path=/note', undefined],
  ['metadata', 'PUT', '/1.0/instances/metadata/metadata', { architecture: 'x86_64' }],
  ['rename', 'POST', '/1.0/instances/rename', { name: 'renamed' }],
  ['copy', 'POST', '/1.0/instances', { name: 'copied', source: { type: 'copy', source: 'copy' } }],
  ['move', 'POST', '/1.0/instances/move', { migration: true, pool: 'other' }],
  ['publish', 'POST', '/1.0/images', { source: { type: 'instance', name: 'publish' } }],
  ['resize', 'PATCH', '/1.0/instances/resize', { devices: { root: { type: 'disk', path: '/', pool: 'shared', size: '1GiB' } } }],
  ['refresh', 'POST', '/1.0/instances', { name: 'refresh', source: { type: 'copy', source: 'c1', refresh: true, instance_only: true } }],
  ['backup', 'POST', '/1.0/instances/backup/backups', { name: 'b' }],
] as const)('a failed restore is undone before its content is used: %s', async (name, method, path, body) => {
  const use = (): Promise<string> =>
    slice.ask(method, path, body).then((answer) => (answer.status === 202 ? slice.outcome(answer) : answer.error));
  const mend = await restoreWithoutWayBack(name);
  const refusal = await use().finally(mend);
  await use();
  expect([refusal, records()]).toEqual([expect.stringContaining('No space'), []]);
});

test('a change is refused while an earlier one of its volume cannot be recovered, and keeps that record', async () => {
  const volume = { pool: 'shared', project: 'default', name: 'v', contentType: 'filesystem' } as const;
  const decidedBy = { instanceId: 999, generation: 'first' };
  await slice.get(Journal).write({ kind: 'volume-restore', volume, decidedBy });
  const undo = jest.spyOn(slice.pools.volumes, 'undoRestore').mockRejectedValue(new Fault('internal', 'No space'));
  for (const record of [
    { kind: 'volume-restore', volume },
    { kind: 'volume-rename', volume, to: { ...volume, name: 'w' } },
  ] as const) {
    const attempt = slice.get(ChangeRunner).run([{ records: [record], apply: () => Promise.reject(new Error('Applied')) }]);
    await expect(attempt).rejects.toThrow('An earlier restore of "v" could not be completed: No space');
  }
  expect(slice.get(Journal).list()).toEqual([{ kind: 'volume-restore', volume, decidedBy }]);
  undo.mockRestore();
  await until(() => records().length === 0, 20_000, 'the retry');
});

test('an instance whose restore cannot be undone can still be configured', async () => {
  const mend = await restoreWithoutWayBack('stuck');
  const answer = await slice.ask('PATCH', '/1.0/instances/stuck', { config: { 'boot.autostart': 'false' } }).finally(mend);
  expect(answer.status).toBe(200);
});
