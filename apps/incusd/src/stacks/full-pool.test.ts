/** Updates, backups and restores of a stack that lacks room or a host path, on fake drivers. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { Fault } from '@incus/base/fault.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { mayShareBlocks } from '@incus/drivers/host/disks/tree-facts.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { quickRepository } from '../../../../test/fixtures/restic-repository.js';
import { testIf } from '../../../../test/fixtures/skip.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { PoolMounts } from '../storage/pools/pool-mounts.js';
import { RollbackData } from './apply/updates/rollback-data.js';

jest.setTimeout(120_000);

const asRoot = testIf(process.geteuid?.() === 0, 'needs root to make a backup');

const VAULT = '/1.0/x-backup-repositories/vault';
const MB = 1_000_000;
const FULL = new Fault('internal', 'Failed to copy: run out of disk space');

let slice: DaemonSlice;

const post = async (url: string, body: object): Promise<string> => slice.outcome(await slice.ask('POST', url, body));
const driver = () => slice.get(PoolMounts).usable('pool').driver;
const backUp = (): Promise<string> => post(`${VAULT}/backups`, { name: 'db' });
const rollBack = (): Promise<string> => post('/1.0/x-stacks/shop', { action: 'rollback' });

function apply(release: string, options = {}): Promise<string> {
  const devices = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
  const config = { 'limits.kernel.nofile': release, 'backups.volumes': 'stack' };
  const db = { kind: 'instance', name: 'db', state: 'running', restart: true, config, devices };
  const objects = [{ kind: 'volume', name: 'data', pool: 'pool' }, db];
  return post('/1.0/x-apply', { set: 'compose.shop', merge: true, objects, ...options });
}

async function restore(): Promise<string> {
  const [backup] = await slice.ok<RepositoryBackup[]>('GET', `${VAULT}/backups?recursion=1&name=db`);
  return post(`${VAULT}/backups/${backup?.id}/restore`, { in_place: true, restart: true });
}

async function addVault(): Promise<void> {
  const url = `${slice.dir}-vault`;
  await quickRepository(url, 'secret');
  await slice.ok('POST', '/1.0/x-backup-repositories', { name: 'vault', url, secrets: { password: 'secret' } });
}

function leaveFree(total: number): void {
  jest.spyOn(driver().pools, 'resources').mockResolvedValue({ space: { total, used: 0 }, inodes: { total: 0, used: 0 } });
}

beforeEach(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  expect(await apply('100')).toBe('');
  writeFileSync(join(slice.dir, 'storage-pools/pool/custom/default_data/table'), Buffer.alloc(MB, 1));
});

afterEach(async () => {
  await slice.dispose();
  rmSync(`${slice.dir}-vault`, { recursive: true, force: true });
});

test('an update needs room for its rollback, unless it does without one', async () => {
  leaveFree(2.5 * MB);
  if (await mayShareBlocks(slice.dir)) return expect(await apply('200')).toBe('');
  slice.events.length = 0;
  expect(await apply('200')).toMatch(/Nothing was changed.*Pool "pool" has no room.*: 3\.\d+MB are needed, and 2\.50MB are free/);
  expect(slice.actions().join()).not.toContain('instance-');
  expect(await slice.ok('GET', '/1.0/x-stacks/shop')).toMatchObject({ status: 'Running' });
  expect(await apply('200', { no_rollback: true })).toBe('');
  leaveFree(4 * MB);
  expect(await apply('300')).toBe('');
});

asRoot('a stack is not backed up while its rollback runs or is interrupted', async () => {
  await addVault();
  expect(await apply('200')).toBe('');
  let during = '';
  const spy = jest.spyOn(driver().snapshots, 'restore').mockRejectedValue(FULL);
  jest.spyOn(slice.get(RollbackData), 'rescue').mockImplementationOnce(async () => void (during = await backUp()));
  expect(await rollBack()).toContain(FULL.message);
  expect(during).toContain('has not ended');
  expect(await backUp()).toContain('run "incus stack rollback shop"');
  spy.mockRestore();
  expect(await rollBack()).toBe('');
  expect(await backUp()).toBe('');
});

asRoot('a restore in place names a full disk, and the command that ends a wait for a host path', async () => {
  await addVault();
  expect(await backUp()).toBe('');
  jest.spyOn(driver().snapshots, 'create').mockRejectedValueOnce(FULL);
  expect(await restore()).toContain(FULL.message);
  const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'db'));
  jest.spyOn(slice.get(InstanceRuntime).awaitingPaths, 'has').mockImplementation((one) => one === id);
  expect(await restore()).toContain('Run "incus stack stop shop"');
});
