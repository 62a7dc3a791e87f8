/** `incus storage empty` and `incus cluster retire` in a cluster with fake drivers. The journeys have real containers. */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { StorageBucketFull } from '@incus/api/storage/storage-bucket.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freePort } from '../fixtures/free-port.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { S3Client, type S3Credentials } from '../fixtures/s3-client.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(900_000);

let cluster: FakeCluster;
let via = 1;

const attempt = (line: string) => cluster.member(via).incus(line.split(' '), { client: 'ours' });

/** @returns The output of the last one. */
const incus = (...lines: readonly string[]): string =>
  lines.map((line) => cluster.member(via).ok(line.split(' '), { client: 'ours' }).trim()).at(-1) ?? '';

const rows = (line: string): string[] => incus(`${line} -f csv`).split('\n').filter(Boolean).sort();
const query = <T>(url: string): T => JSON.parse(incus(`query ${url}`)) as T;
const fileOf = (member: number, pool: string, volume: string): string =>
  join(cluster.member(member).dir, 'storage-pools', pool, 'custom', `default_${volume}`, 'orders');
const replicas = (): string[] =>
  query<InstanceReplication[]>('/1.0/x-replication').flatMap(({ name, copies }) =>
    copies.map(({ member, status }) => `${name} ${member} ${status}`),
  );

beforeEach(async () => {
  via = 1;
  cluster = await FakeCluster.start('tasks', 3);
  cluster.importImage('debian');
  incus('storage create old dir', 'profile device add default root disk path=/ pool=old');
  incus('storage volume create old data --target m1', 'storage volume create old loose --target m1');
  for (const volume of ['data', 'loose']) writeFileSync(fileOf(1, 'old', volume), volume);
  incus('create debian db --target m1 -c replication.members=m1,m2', 'storage volume attach old data db /data');
  incus('snapshot create db early', 'start db', 'replication sync db');
  incus('create debian idle --target m1 -c boot.autostart=true');
});

const vaultOf = (of: FakeCluster): string => `${of.member(1).dir}-vault`;

afterEach(async () => {
  await cluster.dispose();
  rmSync(vaultOf(cluster), { recursive: true, force: true });
});

test('a pool is emptied on all members, restarts only its users, and can be deleted', async () => {
  incus('storage create fast dir', 'launch debian other --target m2 --storage fast', 'launch debian brief --target m3 --ephemeral');
  incus('project create shop -c features.images=false -c restricted=true -c restricted.storage-pools.access=old');
  incus('profile device add default root disk path=/ pool=old --project shop', 'launch debian tenant --project shop');
  incus('storage volume create old images --target m3', 'config set storage.images_volume=old/images --target m3');
  const port = await freePort();
  incus(`config set core.storage_buckets_address=127.0.0.1:${port} --target m2`, 'storage bucket create old photos --target m2');
  const s3 = new S3Client(port, query<StorageBucketFull>('/1.0/storage-pools/old/buckets/photos?recursion=1').keys[0] as S3Credentials);
  expect((await s3.ask('PUT', '/photos/cat', 'purr')).status).toBe(200);
  const [before, otherProcess] = [rows('list --all-projects -c nsL'), rows('list other -c p')];

  incus('storage volume create fast loose --target m1');
  expect(attempt('storage empty old fast --yes').stderr).toMatch(/Nothing was changed.*\n.*two volumes "loose"/);
  incus('storage volume delete fast loose --target m1');
  expect(incus('storage empty old fast --dry-run')).toContain('Move instance "db", volume "data". This restarts "db"');
  expect(rows('list db -c b')).toEqual(['old']);

  incus('storage empty old fast --yes');
  expect([rows('list --all-projects -c nsL'), rows('list other -c p')]).toEqual([before, otherProcess]);
  expect(['data', 'loose'].map((volume) => readFileSync(fileOf(1, 'fast', volume), 'utf8'))).toEqual(['data', 'loose']);
  expect(String((await s3.ask('GET', '/photos/cat')).body)).toBe('purr');
  expect(Object.keys(query<Instance>('/1.0/instances/db').devices ?? {})).toEqual(['data']);
  expect(Object.keys(query<Instance>('/1.0/instances/other').devices ?? {})).toEqual(['root']);
  expect([replicas(), incus('config get storage.images_volume --target m3')]).toEqual([['db m2 current'], 'fast/images']);
  expect(incus('storage empty old fast')).toContain('is empty');

  incus('storage delete old', 'snapshot restore db early', 'launch debian later --project shop');
  incus('config set cluster.healing_threshold=20', 'move db --target m2 --stateless');
  expect(readFileSync(fileOf(2, 'fast', 'data'), 'utf8')).toBe('data');
});

test('a failed move leaves the instance running, and the same command goes on', () => {
  incus('storage create fast dir');
  const blocked = join(fileOf(1, 'fast', 'data'), '..');
  writeFileSync(blocked, 'in the way');
  expect(attempt('storage empty old fast --yes').stderr).toMatch(/The step was: Move instance "db".*\nRun the command again/);
  expect(rows('list db -c s')).toEqual(['RUNNING']);
  renameSync(blocked, join(cluster.member(1).dir, 'set-aside'));
  incus('storage empty old fast --yes', 'storage delete old');
  expect([rows('list -c nsb'), readFileSync(fileOf(1, 'fast', 'data'), 'utf8')]).toEqual([
    ['db,RUNNING,fast', 'idle,STOPPED,fast'],
    'data',
  ]);
});

test('the member that gets the command retires: all keeps its state, its data and a replica', async () => {
  incus('launch debian cache --target m2 -c replication.members=m1', 'replication sync cache');
  incus('storage volume create old files --target m1', 'launch debian plain --target m1', 'storage volume attach old files plain /files');
  incus('cluster group create edge', 'cluster group add m1 edge');
  const plan = incus('cluster retire m1 --dry-run --successor m3');
  expect(plan).toContain('Replicate instance "db" to member "m3" too');
  expect(plan).toContain('Give member "m3" the cluster group "edge"');
  expect(plan).toContain('Note: With the two members that remain');

  incus('cluster retire m1 --yes --successor m3');
  via = 2;
  expect(rows('cluster list -c n')).toEqual(['m2', 'm3']);
  expect(rows('list -c ns')).toEqual(['cache,RUNNING', 'db,RUNNING', 'idle,STOPPED', 'plain,RUNNING']);
  const home = Number(rows('list db -c L')[0]?.slice(1));
  expect([readFileSync(fileOf(home, 'old', 'data'), 'utf8'), readFileSync(fileOf(3, 'old', 'loose'), 'utf8')]).toEqual(['data', 'loose']);
  await until(() => replicas().sort().join() === `cache m3 current,db m${5 - home} current`, 30_000, 'the replicas');
  expect(incus('config get cache replication.members')).toBe('m3');
  expect(incus('config get db volatile.evacuate.origin')).toBe('');
  expect(incus('cluster group show edge')).toContain('m3');
});

test('a member retires after an evacuation has stopped an instance there', () => {
  incus('storage volume create old files --target m1', 'launch debian plain --target m1', 'storage volume attach old files plain /files');
  incus('cluster evacuate m1 --force');
  expect(rows('list plain -c sL')).toEqual(['STOPPED,m1']);
  via = 2;
  incus('cluster retire m1 --yes');
  expect([rows('cluster list -c n'), rows('list plain -c s')]).toEqual([['m2', 'm3'], ['RUNNING']]);
});

test('a member retires with an image that a second project has too', () => {
  incus('project create shop', 'config set cluster.images_minimal_replica=-1');
  const folder = vaultOf(cluster);
  mkdirSync(folder);
  incus(`image export debian ${folder}`);
  incus(`image import ${join(folder, readdirSync(folder)[0] ?? '')} --alias own --project shop`);
  via = 2;
  expect(incus('cluster retire m1 --dry-run')).not.toContain('Copy image');
  incus('cluster retire m1 --yes', 'create own tenant --project shop --storage old');
});

test('a restore gives up a retirement, and brings the volumes back', () => {
  incus('storage volume create old files --target m1', 'launch debian plain --target m1', 'storage volume attach old files plain /files');
  writeFileSync(fileOf(1, 'old', 'files'), 'files');
  writeFileSync(join(fileOf(2, 'old', 'loose'), '..'), 'in the way');
  expect(attempt('cluster retire m1 --yes --successor m2').stderr).toContain('The step was: Move volume "loose"');
  expect(rows('list plain -c L')).not.toEqual(['m1']);
  incus('cluster restore m1 --force');
  expect([rows('list -c nsL'), readFileSync(fileOf(1, 'old', 'files'), 'utf8')]).toEqual([
    ['db,RUNNING,m1', 'idle,STOPPED,m1', 'plain,RUNNING,m1'],
    'files',
  ]);
});

test('the last stop on a retiring member is recorded', () => {
  incus('delete db idle --force', 'storage volume delete old data --target m1', 'storage volume delete old loose --target m1');
  incus('launch debian web --target m1');
  via = 2;
  incus('cluster retire m1 --yes');
  expect(rows('list -c nw')).toEqual(['web,Evacuation']);
});

test('a retirement names all that only this server has, and changes nothing', async () => {
  const own = vaultOf(cluster);
  await quickRepository(own, 'secret');
  const body = { name: 'vault', url: own, secrets: { password: 'secret' } };
  incus(`query -X POST /1.0/x-backup-repositories -d ${JSON.stringify(body)}`, 'backup create vault idle');
  expect(readdirSync(join(own, 'snapshots'))).not.toEqual([]);
  expect(incus('cluster retire m1 --dry-run')).toContain('which member "m2" reads too');
  incus('storage bucket create old photos --target m1', 'config device add idle media disk source=/usr/share path=/media');
  incus('query -X POST /1.0/instances/db/backups -d {"name":"kept"} --wait');
  const { stderr } = attempt('cluster retire m1 --yes');
  expect(stderr).toContain('Only this server has bucket "photos"');
  expect(stderr).toContain('incus config set idle cluster.evacuate=migrate');
  expect(stderr).toContain('Instance "db" has exports');
  expect([rows('list -c nL'), rows('cluster list -c s')]).toEqual([['db,m1', 'idle,m1'], Array(3).fill('ONLINE')]);
});

test('a pool is emptied into a shared one and back, and each volume ends on the member of its user', () => {
  mkdirSync(vaultOf(cluster));
  const sources = ['m1', 'm2', 'm3'].map((name) => `--member-config ${name}:source=${vaultOf(cluster)}`);
  incus(`storage create common dir dir.shared=true ${sources.join(' ')}`, 'storage create fast dir');
  incus('storage empty old common --yes');
  via = 2;
  expect(incus('storage empty common fast --dry-run')).toContain('"idle" can fail over only with replicas');
  incus('storage empty common fast --yes');
  expect([rows('list -c nsbL'), readFileSync(fileOf(1, 'fast', 'data'), 'utf8')]).toEqual([
    ['db,RUNNING,fast,m1', 'idle,STOPPED,fast,m1'],
    'data',
  ]);
});

test('no member retires while a different one is away', async () => {
  await cluster.member(3).stop();
  await until(() => attempt('cluster retire m1 --dry-run').stderr.includes('"m3" cannot be reached'), 60_000, 'the obstacle');
  expect(attempt('cluster retire m1 --yes').status).toBe(1);
  expect(rows('list -c nL')).toEqual(['db,m1', 'idle,m1']);
});
