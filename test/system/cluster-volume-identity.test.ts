import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';

/** Disks keep their volumes, and volumes their IDs, when either moves in a cluster. The shared pool needs root. */

let cluster: FakeCluster;
let shared = '';

const OURS = { client: 'ours' } as const;
const ok = (command: string): string => cluster.member(1).ok(command.split(' '), OURS).trim();
function refused(command: string): string {
  const { status, stderr } = cluster.member(1).incus(command.split(' '), OURS);
  expect(status).not.toBe(0);
  return stderr;
}
const listed = (pool: string): string[] => ok(`storage volume list ${pool} type=custom -f csv -c nL`).split('\n');
const idOf = (name: string): string => cluster.ok(1, 'admin', 'sql', 'global', `SELECT id FROM storage_volumes WHERE name = '${name}'`);

beforeAll(async () => {
  shared = mkdtempSync(join(tmpdir(), 'incus-ts-shared-pool-'));
  cluster = await FakeCluster.start('volume-identity', 2);
  for (const pool of ['local', 'other']) ok(`storage create ${pool} dir`);
  ok(`storage create shared dir dir.shared=true --member-config m1:source=${shared} --member-config m2:source=${shared}`);
}, 180_000);

afterAll(async () => {
  await cluster.dispose();
  rmSync(shared, { recursive: true });
});

test('an instance neither leaves its volume behind nor gets one of the same name', () => {
  ok('create c --empty -s local --target m1');
  ok('storage volume create local twin --target m2');
  expect(refused('config device add c data disk pool=local source=twin path=/data')).toContain('is on cluster member "m2"');
  ok('storage volume create local twin --target m1');
  ok('config device add c data disk pool=local source=twin path=/data');
  expect(refused('move c --target m2')).toContain('volume "twin" of its disk "data" would stay on member "m1"');
  ok('storage volume rename local twin single --target m2');
  expect(ok('config device get c data source')).toBe('twin');
  expect(refused('storage volume move local/twin other/twin --destination-target m2')).toContain('would no longer reach it');
  expect(listed('other')).toEqual(['']);
}, 120_000);

test('a volume stays on its member when its pool changes, and keeps its ID and snapshots when its member changes', () => {
  const id = idOf('single');
  ok('storage volume snapshot create local single s');
  ok('storage volume move local/single other/single');
  expect(refused('storage volume move other/single other/single --target m1')).toContain('use --destination-target');
  for (const request of ['delete other single', 'snapshot create other single', 'snapshot delete other single s'])
    expect(refused(`storage volume ${request} --target m1`)).toContain('is on member "m2"');
  for (const [method, below] of [
    ['POST', 'backups?'],
    ['GET', 'files?path=/&'],
    ['GET', 'state?'],
  ])
    expect(refused(`query -X ${method} /1.0/storage-pools/other/volumes/custom/single/${below}target=m1`)).toContain('is on member "m2"');
  ok('storage volume snapshot restore other single s --target m1');
  ok('storage volume set other single user.note=kept --target m1');
  expect(ok('storage volume get other single user.note --target m1')).toBe('kept');
  expect(listed('other')).toEqual(['single,m2', 'single/s,m2']);
  ok('storage volume move other/single local/moved --destination-target m1');
  expect([idOf('moved'), listed('local')]).toEqual([id, ['moved,m1', 'moved/s,m1', 'twin,m1']]);
  expect(existsSync(join(cluster.member(2).dir, 'storage-pools/other/custom/default_single'))).toBe(false);
}, 120_000);

test('a move without snapshots in a shared pool deletes their files', () => {
  ok('create s --empty -s shared --target m1');
  ok('snapshot create s old');
  ok('move s --target m2 --instance-only');
  expect(existsSync(join(shared, 'containers-snapshots/s/old'))).toBe(false);
  ok('delete s');
}, 120_000);

test('an evacuation leaves an instance where it is if the name of its dependent volume is taken elsewhere', () => {
  ok('create owner --empty -s local --target m2');
  for (const member of ['m1', 'm2']) ok(`storage volume create local own --target ${member}`);
  ok('config device add owner data disk pool=local source=own path=/data dependent=true');
  ok('cluster evacuate m2 --force');
  expect(ok('list owner -f csv -c nL')).toBe('owner,m2');
  const input =
    '{"kind":"instance","name":"owner","state":"running","config":{"user.a":"b"},"devices":{"root":{"type":"disk","path":"/","pool":"local"}}}';
  expect(cluster.member(1).incus(['apply', '-f', '-'], { ...OURS, input }).stderr).toContain('"m2" is evacuated');
  expect(ok('config get owner user.a')).toBe('');
  ok('cluster restore m2 --force');
  ok('delete owner');
}, 120_000);

test('a volume in a shared directory outlives the member that created it', () => {
  ok('storage volume create shared data --target m2');
  ok('config device add c shared disk pool=shared source=data path=/shared');
  ok('cluster remove m2');
  expect([listed('shared'), existsSync(join(shared, 'custom/default_data'))]).toEqual([['data,m1'], true]);
}, 120_000);
