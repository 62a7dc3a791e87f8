import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { fillDisk } from '../fixtures/fill-disk.js';
import { until } from '../fixtures/until.js';

let cluster: FakeCluster;
let disk: string;

/** The commands of docs/storage/full-disk.md, block by block. The full member is m1 here. */
const [stopping = [], deleting = [], evacuating = []] = [
  ...readFileSync(join(import.meta.dirname, '../../docs/storage/full-disk.md'), 'utf8').matchAll(/^```sh\n(.*?)\n```/gms),
].map(([, block = '']) => block.replaceAll('m3', 'm1').split('\n'));

const runAll = (lines: readonly string[]): void => {
  for (const line of lines) cluster.ok(2, ...line.split(' ').slice(1));
};

beforeAll(async () => {
  cluster = await FakeCluster.start('runbook-full', 3, (dir) => {
    disk = dir;
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=160m,mode=0711', 'incus-ts-full', disk]);
  });
  cluster.ok(1, 'storage', 'create', 'default', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  cluster.importImage('small');
  cluster.ok(1, 'launch', 'small', 'web', '--target', 'm1');
  cluster.ok(1, 'snapshot', 'create', 'web', 'monday');
  cluster.member(1).ok(['file', 'push', '-p', '-', 'web/var/log/huge.log'], { input: 'x' });
  cluster.ok(1, 'create', '--empty', 'scratch', '--target', 'm1');
  // The other members have more instances, so placement would choose m1.
  for (const at of [0, 1, 2, 3, 4, 5]) cluster.ok(1, 'create', '--empty', `other${at}`, '--target', `m${2 + (at % 2)}`);
  cluster.ok(1, 'profile', 'create', 'filler');
}, 180_000);

afterAll(async () => {
  await cluster?.member(1).crash();
  spawnSync('umount', ['-l', disk]);
  await cluster?.dispose();
}, 60_000);

const fill = (): void => fillDisk(join(disk, 'ballast'));

/** An eighth of the disk, in pieces of 2 MiB. */
const isReserveWhole = (): boolean =>
  existsSync(join(disk, 'database/reserve')) && readdirSync(join(disk, 'database/reserve')).length === 10;

const placeOf = (name: string): string => cluster.ok(2, 'list', `^${name}$`, '-f', 'csv', '-c', 'L').trim();

test('a member with a full disk gets no new instances, and the run-book frees it', async () => {
  await until(isReserveWhole, 30_000, 'the reserve');
  fill();
  const isKnown = (): boolean => /database is full/.test(cluster.ok(2, 'warning', 'list') + cluster.ok(2, 'cluster', 'list'));
  await until(isKnown, 30_000, 'the other members to learn of the full disk');
  cluster.ok(2, 'create', '--empty', 'early');
  expect(placeOf('early')).not.toBe('m1');

  let count = 0;
  const standsStill = (): boolean => {
    fill();
    cluster.member(2).incus(['profile', 'set', 'filler', 'user.text', '-'], { input: String(count++ % 10).repeat(1_000_000) });
    return cluster.ok(2, 'cluster', 'list').includes('holds the database is full');
  };
  await until(standsStill, 90_000, 'the database of m1 to stand still');
  fill();
  expect(cluster.refused(2, 'snapshot', 'create', 'web')).toMatch(/database is full.*on cluster member "m1"/);
  expect(cluster.table(2, 'ns')).toContain('web,RUNNING');

  runAll(stopping);
  runAll(deleting);
  expect(cluster.ok(2, 'snapshot', 'list', 'web', '-f', 'csv')).toBe('');
  expect(cluster.table(2, 'ns').filter((line) => /^(web|scratch)/.test(line))).toEqual(['web,STOPPED']);
  runAll(evacuating);
  expect(placeOf('web')).not.toBe('m1');

  rmSync(join(disk, 'ballast'));
  await until(() => !isKnown() && isReserveWhole(), 60_000, 'the warning to end and the reserve to grow back');
  cluster.ok(2, 'cluster', 'restore', 'm1', '--force');
  expect(placeOf('web')).toBe('m1');
}, 300_000);
