import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { HostCheck } from '@incus/api/host/doctor.js';
import { type BackupJobState, ensureBackupJob, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import {
  getBackupRepository,
  insertBackupRepository,
  setRepositoryDamage,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { BackupScheduler } from '../../protection/backups/backup-scheduler.js';

const DAY_MS = 86_400_000;
const SECRETS = { password: 'PLANTED-open', AWS_ACCESS_KEY_ID: 'PLANTED-id', 'ssh.key': 'first\nPLANTED-line' };

let slice: DaemonSlice;

const report = (): Promise<HealthReport> => slice.ok<HealthReport>('GET', '/1.0/x-health');
const found = async (): Promise<string[]> =>
  (await report()).findings.filter(({ check }) => check === 'backup').map(({ message, commands }) => `${message} | ${commands.at(-1)}`);
const restic = async (): Promise<HostCheck | undefined> =>
  (await slice.ok<HostCheck[]>('GET', '/1.0/x-doctor')).find(({ name }) => name === 'restic');
const download = (path: string): Promise<Buffer> =>
  new Promise((resolve, reject) => {
    get({ socketPath: join(slice.dir, 'unix.socket'), path, agent: false }, (reply) => resolve(buffer(reply))).on('error', reject);
  });

const record = (state: Partial<BackupJobState>): Promise<void> =>
  slice.store.transaction(async (tx) => {
    const [repositoryId, objectId] = [getBackupRepository(tx, 'offsite').id, findInstance(tx, 'default', 'web')?.id ?? 0];
    const job = ensureBackupJob(tx, { repositoryId, kind: 'instance', objectId }, new Date().toISOString());
    if (job !== undefined) updateBackupJob(tx, { ...job, ...state });
  });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.get(BackupScheduler).stop();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test('the doctor checks restic only when a repository exists', async () => {
  expect(await restic()).toBeUndefined();
  await slice.store.transaction(async (tx) =>
    insertBackupRepository(tx, { name: 'offsite', description: '', url: '/srv/backups', config: {}, secrets: SECRETS }),
  );
  const programs = mkdtempSync(join(tmpdir(), 'incus-doctor-'));
  const before = process.env['INCUS_RESTIC'];
  try {
    writeFileSync(join(programs, 'restic'), '#!/bin/sh\necho restic 0.17.3\n', { mode: 0o755 });
    process.env['INCUS_RESTIC'] = join(programs, 'restic');
    expect(await restic()).toMatchObject({ status: 'ok', detail: `${programs}/restic, version 0.17.3` });
  } finally {
    if (before === undefined) delete process.env['INCUS_RESTIC'];
    else process.env['INCUS_RESTIC'] = before;
    rmSync(programs, { recursive: true });
  }
});

test('an attached volume needs no schedule of its own', async () => {
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'data' });
  const devices = Object.fromEntries(['a', 'b'].map((name) => [name, { type: 'disk', pool: 'pool', source: 'data', path: `/${name}` }]));
  const config = { 'backups.repository': 'offsite', 'backups.schedule': '@daily' };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, config, devices }))).toBe(
    '',
  );
  expect(await found()).toEqual([]);
});

test('a job that failed or is overdue is a finding, and counts in the summary', async () => {
  const since = new Date(Date.now() - 3 * DAY_MS).toISOString();
  await record({ succeededAt: since, error: 'no space left' });
  expect(await found()).toEqual([
    'The backup of instance "web" (repository "offsite") failed. It last succeeded 3 days ago. Error: no space left | incus backup create offsite web',
  ]);
  await record({ coveredUntil: since, error: '' });
  expect(await found()).toEqual([expect.stringContaining('(repository "offsite") is overdue. It last succeeded 3 days ago |')]);
  expect((await report()).backups).toMatchObject({ scheduled: 1, failed: 0, overdue: 1 });
});

test('a damaged repository is critical, and jobs and repositories are metrics', async () => {
  await slice.store.transaction(async (tx) =>
    setRepositoryDamage(tx, getBackupRepository(tx, 'offsite').id, { text: 'a pack is missing', backups: [] }),
  );
  expect((await report()).status).toBe('critical');
  expect((await found())[0]).toBe('Backup repository "offsite" is damaged: a pack is missing | incus backup verify --repair offsite');
  const web = '{name="web",project="default",repository="offsite",type="container"}';
  expect((await download('/1.0/metrics')).toString().match(/^incus_backup_(job|repository).*/gm)).toEqual([
    expect.stringContaining(`incus_backup_job_last_success_timestamp_seconds${web} 1`),
    `incus_backup_job_failed${web} 0`,
    'incus_backup_job_failed{repository="offsite",type="prune"} 0',
    'incus_backup_job_failed{repository="offsite",type="verify"} 0',
    `incus_backup_job_overdue${web} 1`,
    'incus_backup_job_overdue{repository="offsite",type="prune"} 0',
    'incus_backup_job_overdue{repository="offsite",type="verify"} 0',
    'incus_backup_repository_damaged{repository="offsite"} 1',
  ]);
});

test('the support bundle lists repositories and jobs, without their secrets', async () => {
  await record({ error: 'refused PLANTED-open for PLANTED-id near PLANTED-line' });
  const text = gunzipSync(await download('/1.0/x-support-bundle')).toString();
  expect(text).toContain('{"name":"offsite","url":"/srv/backups","config":{},"login":["password","AWS_ACCESS_KEY_ID","ssh.key"]');
  expect(text).toContain('"error":"refused [redacted] for [redacted] near [redacted]"');
  expect(text).not.toContain('PLANTED');
});
