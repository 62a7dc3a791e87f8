import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';

/** Custom volumes in a pool on the network belong to no member. A fake driver stands in for CephFS. */

let cluster: FakeCluster;
let source = '';

const volume = (index: number, ...args: readonly string[]): string => cluster.ok(index, 'storage', 'volume', ...args);
const listed = (index: number, pool = 'fs'): string[] => volume(index, 'list', pool, '--format=csv', '--columns=nL').trim().split('\n');

beforeAll(async () => {
  source = mkdtempSync(join(tmpdir(), 'incus-ts-remote-pool-'));
  process.env['INCUS_FAKE_CEPHFS'] = '1';
  cluster = await FakeCluster.start('remote-volumes', 3);
  for (const member of ['m1', 'm2', 'm3']) cluster.ok(1, 'storage', 'create', 'fs', 'cephfs', `source=${source}`, '--target', member);
  cluster.ok(1, 'storage', 'create', 'fs', 'cephfs');
  cluster.ok(1, 'storage', 'create', 'local', 'dir');
}, 180_000);

afterAll(async () => {
  delete process.env['INCUS_FAKE_CEPHFS'];
  await cluster.dispose();
  rmSync(source, { recursive: true });
});

test('a name exists once, has no location, and needs no target', () => {
  volume(3, 'create', 'fs', 'data');
  expect(cluster.refused(2, 'storage', 'volume', 'create', 'fs', 'data')).toContain('already exists');
  volume(1, 'create', 'fs', 'other');
  expect(cluster.refused(1, 'storage', 'volume', 'rename', 'fs', 'other', 'data')).toContain('already exists');
  volume(2, 'snapshot', 'create', 'fs', 'data', 's', '--target', 'm1');
  volume(2, 'delete', 'fs', 'other');
  expect(listed(1)).toEqual(['data,', 'data/s,']);
}, 60_000);

test('any member copies and refreshes it', () => {
  volume(1, 'copy', 'fs/data', 'fs/copy');
  volume(2, 'copy', 'fs/data', 'fs/copy', '--refresh');
  expect(listed(2)).toEqual(['copy,', 'copy/s,', 'data,', 'data/s,']);
  volume(1, 'delete', 'fs', 'copy');
}, 60_000);

test('an instance on any member attaches it, and is evacuated with it', () => {
  cluster.importImage('tiny');
  cluster.ok(1, 'init', 'tiny', 'c', '--storage=local', '--target=m1', '--quiet');
  volume(2, 'attach', 'fs', 'data', 'c', '/data');
  cluster.ok(2, 'start', 'c');
  cluster.ok(2, 'cluster', 'evacuate', 'm1', '--force');
  expect(cluster.table(2, 'nsL')).toEqual([expect.stringMatching(/^c,RUNNING,m[23]$/)]);
  cluster.ok(2, 'delete', 'c', '--force');
  cluster.ok(2, 'cluster', 'restore', 'm1', '--force');
}, 60_000);

test('volumes stay usable while their member is offline, and outlive its removal', async () => {
  for (const name of ['gone', 'idle']) volume(3, 'create', 'fs', name);
  await cluster.member(3).crash();
  const changes = (): boolean => cluster.member(1).incus(['storage', 'volume', 'set', 'fs', 'data', 'user.note=1']).status === 0;
  await until(changes, 30_000, 'a change of the volume');
  volume(2, 'snapshot', 'create', 'fs', 'data', 't');
  volume(2, 'snapshot', 'restore', 'fs', 'data', 's');
  volume(1, 'delete', 'fs', 'gone');
  cluster.ok(1, 'cluster', 'remove', 'm3', '--force', '--yes');
  expect(listed(2)).toEqual(['data,', 'data/s,', 'data/t,', 'idle,']);
  volume(2, 'create', 'fs', 'last');
  cluster.ok(1, 'cluster', 'remove', 'm2');
  for (const name of ['data', 'idle', 'last']) volume(1, 'delete', 'fs', name);
  expect(readdirSync(join(source, 'custom'))).toEqual([]);
}, 120_000);
