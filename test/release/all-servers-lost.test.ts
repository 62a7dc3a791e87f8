import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type CommandResult, TestDaemon } from '../fixtures/daemon.js';
import { TestEtcd } from '../fixtures/etcd.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { until } from '../fixtures/until.js';

/** Three members with their log in etcd are lost with it. Two new servers at other addresses take their place. The tests build on each other. */

jest.setTimeout(400_000);

const outside = mkdtempSync('/tmp/incus-ts-offsite-');
writeFileSync(join(outside, 'password'), 'secret');
const options = (input = '') => ({ client: 'ours', input, env: { INCUS_CONF: join(outside, 'client') } }) as const;
const incus = (on: TestDaemon, line: string): CommandResult => on.incus(line.split(' '), options());
const ok = (on: TestDaemon, line: string, ...words: string[]): string => on.ok([...line.split(' '), ...words], options());
const refusal = (on: TestDaemon, line: string): string => {
  const { status, stderr } = incus(on, line);
  expect(status).toBe(1);
  return stderr;
};

const daemons = new Set<TestDaemon>();
let etcd: TestEtcd;
let old: [TestDaemon, TestDaemon, TestDaemon];
let one: TestDaemon;
let two: TestDaemon;
let before: string[];
let port: number;

async function start(name: string): Promise<TestDaemon> {
  const daemon = await TestDaemon.start({ name: `lost-${name}` });
  daemons.add(daemon);
  return daemon;
}

function directory(name: string): string {
  mkdirSync(join(outside, name));
  return join(outside, name);
}

async function joined(first: TestDaemon, name: string, host: string): Promise<TestDaemon> {
  const daemon = await start(name);
  const cluster = {
    ...{ enabled: true, server_address: `${host}:${await freeClusterPort()}`, cluster_token: ok(first, `cluster add ${name} -q`).trim() },
    member_config: [{ entity: 'storage-pool', name: 'big', key: 'source', value: directory(host) }],
  };
  daemon.ok(['admin', 'init', '--preseed'], options(JSON.stringify({ cluster })));
  return daemon;
}

async function restart(daemon: TestDaemon): Promise<void> {
  await daemon.stop();
  await daemon.launch();
}

const SHOWN = [
  'project show shop',
  'profile device show default',
  'network acl show closed',
  'auth group show helpers',
  'config get user.site',
];
const shown = (on: TestDaemon): string[] => SHOWN.map((line) => ok(on, line));

beforeAll(async () => {
  etcd = await TestEtcd.start();
  const m1 = await start('m1');
  port = await freeClusterPort();
  ok(m1, `config set core.https_address=127.0.0.11:${port} user.site=north`);
  ok(m1, 'storage create default dir');
  ok(m1, `storage create big dir user.tier=slow source=${directory('big')}`);
  ok(m1, 'cluster enable m1', ...etcd.flags);
  old = [m1, await joined(m1, 'm2', '127.0.0.12'), await joined(m1, 'm3', '127.0.0.13')];
  ok(m1, 'remote add home', ok(m1, 'config trust add laptop -q').trim());
  const image = await busyboxImage(join(outside, 'image'));
  for (const line of [
    `image import ${image.metadataPath} --alias tiny`,
    'profile device add default root disk path=/ pool=default',
    'project create shop -c features.images=false -c features.profiles=false',
    'network acl create closed',
    'cluster group create edge',
    'cluster group add m2 edge',
    'cluster set m2 user.rack=7',
    'storage volume create default pictures --target m2',
    `config set --target m2 storage.images_volume=default/pictures core.metrics_address=127.0.0.12:${await freeClusterPort()}`,
    'config set --target m3 core.bgp_routerid=10.9.9.3',
    'storage volume create big data --target m2',
    'launch tiny web --target m2',
    'storage volume attach big data web /mnt',
    'launch tiny till --project shop --target m3',
    'snapshot create web monday',
    'auth group create helpers',
    'auth role add helpers operator instance/web --allow-root',
    `backup repository create offsite ${outside}/repository --password-file ${outside}/password`,
  ])
    ok(m1, line);
  ok(m1, 'exec web -- sh -c', 'echo volume >/mnt/note');
  for (const what of ['web', 'till --project shop', '--volume big/data --target m2', '--server']) ok(m1, `backup create offsite ${what}`);
  before = shown(m1);
  one = await start('one');
  ok(one, `backup repository create found ${outside}/repository --password-file ${outside}/password`);
});

afterAll(async () => {
  for (const daemon of daemons) {
    for (const project of ['default', 'shop']) if (daemon.isRunning) incus(daemon, `stop --all --force --project ${project}`);
  }
  for (const daemon of daemons) await daemon.discard();
  etcd.dispose();
  rmSync(outside, { recursive: true });
});

test('a member that is offline is named, and does not fail the backup', async () => {
  const [m1, , m3] = old;
  await m3.stop();
  ok(m1, 'backup create offsite --server');
  await until(() => /m3.* did not answer/.test(ok(m1, 'warning list -f yaml')), 20_000, 'the warning');
  await m3.launch();
  ok(m1, 'create tiny late --target m1');
  ok(m1, 'backup create offsite late');
});

test('a restricted client sees no backup of the server', () => {
  const [m1] = old;
  const tenant = { ...options(), env: { INCUS_CONF: join(outside, 'tenant') } };
  m1.ok(['remote', 'add', 'home', ok(m1, 'config trust add tenant -q --restricted --projects default').trim()], tenant);
  expect(m1.ok('backup list home:offsite --all-projects -f csv -c n'.split(' '), tenant)).toBe('web\nbig/data\nlate\n');
  const id = ok(m1, 'backup list offsite --server -f csv -c i').slice(0, 8);
  const file = `home:/1.0/x-backup-repositories/offsite/backups/${id}/files?path=/servers.json`;
  expect(m1.incus(['query', file], tenant).stderr).toContain('not found');
});

test('a server with content, a missing pool and a running member are refused', () => {
  expect(refusal(old[0], 'backup recover server offsite --as m1')).toMatch(/cluster member[^]*instances, volumes, images/);
  expect(refusal(one, 'backup recover server found')).toContain('m1, m2, m3');
  const said = refusal(one, 'backup recover server found --as m1');
  expect(said).toMatch(/"m2" still runs/);
  expect(said).toMatch(/incus storage create big dir source=\S+\/big user.tier=slow/);
  expect(ok(one, 'storage list -f csv')).toBe('');
});

test('a server that was changed before its restart keeps its own database', async () => {
  ok(old[0], 'stop web --force');
  ok(old[0], 'stop till --force --project shop');
  for (const daemon of old) {
    await daemon.discard();
    daemons.delete(daemon);
  }
  await etcd.kill();
  ok(one, `config set core.https_address=127.0.0.21:${port}`);
  ok(one, `storage create big dir source=${directory('new-big')}`);
  ok(one, 'backup recover server found --as m1');
  ok(one, 'profile create mine');
  await restart(one);
  expect(refusal(one, 'backup recover data')).toContain('No recovery is in progress');
  ok(one, 'profile delete mine');
});

test('a start that was interrupted after it had replaced the database is repeated', async () => {
  expect(ok(one, 'backup recover server found --as m1')).toMatch(/embedded log[^]*m2\n {4}storage pool big had source=/);
  cpSync(join(one.dir, 'database/recovery.staged'), join(outside, 'staged'), { recursive: true });
  await restart(one);
  await one.crash();
  cpSync(join(outside, 'staged'), join(one.dir, 'database/recovery.begun'), { recursive: true });
  await one.launch();
  expect(existsSync(join(one.dir, 'database/recovery.begun'))).toBe(false);
  expect(ok(one, 'cluster list -f csv')).toMatch(/^m1,https:\/\/127.0.0.21:[^\n]*ONLINE[^\n]*\n$/);
});

test('while members are missing, the recovery stays open and nothing is pruned', () => {
  expect(refusal(one, 'backup recover data')).toMatch(/instance default\/web: Member "m2" is not back[^]*not finished/);
  expect(refusal(one, 'backup recover data --move m3=m9')).toContain('Cannot move to "m9"');
  expect(refusal(one, 'backup prune offsite')).toContain('incus backup recover data');
});

test('a recovery whose member was killed is repeated, and everything is as before', async () => {
  two = await joined(one, 'm2', '127.0.0.22');
  const interrupted = one.incusInBackground(['backup', 'recover', 'data']);
  await until(() => ok(one, 'storage volume list big -f csv').includes('data'), 60_000, 'the first restore');
  await two.crash();
  await two.launch();
  expect(await interrupted).toBe(1);
  expect(incus(two, 'backup recover data --move m3=m1')).toMatchObject({
    status: 0,
    stderr: expect.stringMatching(
      /Snapshots.*\n {2}default\/web\n.*"m3" did not answer.*are those of[^]*newer.*\n {2}instance default\/late\n/,
    ),
  });

  ok(one, `remote set-url home https://127.0.0.21:${port}`);
  expect(ok(one, 'list home: --all-projects -f csv -c nsSL')).toBe('late,STOPPED,0,m1\ntill,RUNNING,0,m1\nweb,RUNNING,0,m2\n');
  expect(ok(one, 'exec web -- cat /mnt/note')).toBe('volume\n');
  expect(shown(one)).toEqual(before);
  expect(ok(one, 'storage get big user.tier')).toBe('slow\n');
  expect(ok(one, 'cluster show m2')).toMatch(/user.rack: "7"[^]*edge|edge[^]*user.rack: "7"/);
  expect(ok(two, 'config show')).toMatch(/core.metrics_address: 127.0.0.22:[^]*storage.images_volume: default\/pictures/);
  ok(one, 'backup create offsite --server');
});
