/** A stack whose services share a local volume: it moves and fails over whole, with markers in the volume. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { otherThan, ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(420_000);

const TOGETHER = {
  'placement.label': 'shop',
  'placement.policy': 'together',
  'placement.enforcement': 'required',
  'cluster.evacuate': 'refresh-migrate',
  'boot.host_shutdown_timeout': '0',
};
const DATA = { data: { type: 'disk', pool: 'local', source: 'data', path: '/data' } };
/** The database takes a while to become healthy. Each service notes its boot in the volume. */
const BOOTS = { db: 'sleep 3; echo db >>/data/boots; touch /dev/ready', web: 'echo web >>/data/boots' };

let pair: ReplicatedPair;

const ok = (line: string): string => pair.ok(...line.split(' '));
const refusal = (line: string): string => pair.refusal(...line.split(' '));
const statuses = (): string[] => ok('protection list -f csv -c nfw').split('\n');
const statusOf = (name: string): string => statuses().find((line) => line.startsWith(`${name},`)) ?? '';
const fileOn = (server: Server, name: string): string => readFileSync(pair.poolPath(server, 'local', 'custom/default_data', name), 'utf8');
const mark = (marker: string): string => pair.sh('web', `echo ${marker} | tee /root/marker >/data/marker; : >/data/boots`);

function service(name: string, fields: object): string {
  return `--- ${JSON.stringify({ kind: 'instance', name, image: 'bb', location: 'm1', config: TOGETHER, ...fields })}\n`;
}

async function expectWholeOn(server: Server, marker: string): Promise<void> {
  await pair.untilRunsOn(server, 'web');
  await until(() => fileOn(server, 'boots').includes('web'), 30_000, 'web to boot');
  expect(ok('list -f csv -c nsL').split('\n')).toEqual([`db,RUNNING,${server}`, `job,STOPPED,${server}`, `web,RUNNING,${server}`]);
  expect(pair.sh('web', 'cat /root/marker /data/marker')).toBe(`${marker}\n${marker}`);
  expect(fileOn(server, 'boots')).toMatch(/db\nweb\n$/);
  expect([...pair.doubles]).toEqual([]);
}

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('local', 'dir');
  ok('profile device add default root disk path=/ pool=local');
  ok('storage volume create local data --target m1');
  const input = [
    service('db', { devices: DATA }),
    service('job', { depends_on: ['db'] }),
    service('web', { devices: DATA, depends_on: ['job'] }),
  ].join('');
  pair.member('m1').ok(['apply', '-f', '-', '--stack', 'compose.shop'], { client: 'ours', input });
  for (const [name, boot] of Object.entries(BOOTS)) pair.sh(name, `echo '${boot}' >/boot.sh; echo '::once:/bin/sh /boot.sh' >/etc/inittab`);
  pair.ok('config', 'set', 'db', 'healthcheck.command=test -e /dev/ready', 'healthcheck.interval=1s');
  ok('stop job --force');
});

afterAll(() => pair.dispose());

test.each(['m1', 'm2'] as const)('a move away from %s is finished after its daemon has died', async (from) => {
  const to = otherThan(from);
  mark(from);
  const client = pair.member(from).incusInBackground(['stack', 'move', 'shop', '--target', to]);
  // The first dies before the commit, and the second between the starts.
  const isReached = (): boolean => (from === 'm1' ? !pair.runsOn(from, 'db') : pair.runsOn(to, 'db'));
  await until(isReached, 60_000, 'the move to get that far');
  await pair.member(from).crash();
  expect(await client).not.toBe(0);
  await pair.member(from).launch();
  await until(() => !/INTERRUPTED|CHANGING/.test(ok('stack list -f csv')), 90_000, 'the recovery');
  await expectWholeOn(to, from);
});

test('a stack without copies moves, is evacuated and returns', async () => {
  expect(refusal('move web --target m2 --stateless --refresh')).toMatch(/also attached|does not have/);
  mark('moved');
  ok('stack move shop --target m2');
  await expectWholeOn('m2', 'moved');
  mark('evacuated');
  ok('cluster evacuate m2 --force');
  await expectWholeOn('m1', 'evacuated');
  mark('restored');
  ok('cluster restore m2 --force');
  await expectWholeOn('m2', 'restored');
});

test('all services move back if one does not start', async () => {
  const isOnM2 = `lxc.hook.pre-start=/usr/bin/test -d ${pair.poolPath('m2', 'local', 'custom/default_data')} #`;
  pair.ok('config', 'set', 'web', `raw.lxc=${isOnM2}`);
  mark('back');
  expect(refusal('stack move shop --target m1')).toContain('moved back');
  await expectWholeOn('m2', 'back');
  ok('config unset web raw.lxc');
});

test('the shared volume is copied once, and the status names a service that would stay', async () => {
  await pair.enableHealing(11);
  ok('protection enable web --interval 1h');
  expect(statusOf('db')).toMatch(/AUTOMATIC.*without instance ""job""/);
  ok('protection enable job --interval 1h');
  expect(statusOf('db')).not.toContain('job');
  const carriers = `SELECT 'count ' || COUNT(*) FROM replicas WHERE instance_id IS NOT NULL AND volumes LIKE '%"custom"%'`;
  expect(pair.ok('admin', 'sql', 'global', carriers)).toContain('count 1');
  mark('asked');
  ok('replication failover web');
  await expectWholeOn('m1', 'asked');
});

test('the copies of the services are of one instant', async () => {
  for (const name of ['db', 'job', 'web']) await pair.untilCurrent(name);
  ok('replication sync job');
  const instants = `SELECT 'count ' || COUNT(DISTINCT taken_at) || ' of ' || COUNT(taken_at) FROM replicas WHERE mark != ''`;
  await until(() => pair.ok('admin', 'sql', 'global', instants).includes('count 1 of 3'), 10_000, 'one instant');
});

test('healing takes the stack, and what the copy lacked becomes a snapshot', async () => {
  for (const name of ['db', 'job', 'web']) await pair.untilCurrent(name);
  mark('healed');
  ok('replication sync web');
  mark('late');
  await pair.lose('m1', 'power loss');
  await expectWholeOn('m2', 'healed');
  await pair.bringBack();
  for (const name of ['db', 'job', 'web']) await pair.untilCurrent(name);
  const snapshot = /failover-[\d-]+/.exec(ok('storage volume snapshot list local data -f csv'))?.[0] ?? '';
  expect(readFileSync(pair.poolPath('m2', 'local', 'custom-snapshots/default_data', snapshot, 'marker'), 'utf8')).toBe('late\n');
});

test('no service fails over while one would get an empty directory', async () => {
  const source = join(pair.member('m2').dir, 'uploads');
  ok(`config device add web uploads disk source=${source} path=/uploads source.create=true`);
  expect(statusOf('web')).toMatch(/MANUAL.*uploads.* does not come along/);
  ok('config device set web uploads source.shared=true');
  expect(statusOf('web')).toMatch(/AUTOMATIC/);
  mark('rescued');
  ok('replication sync web');
  // The servers share one file system.
  rmSync(source, { recursive: true });
  expect(statusOf('db')).toMatch(/BLOCKED.*together with instance ""web"".*uploads/);
  await pair.lose('m2', 'power loss');
  const isRefused = (): boolean => /not restarted elsewhere/.test(pair.member('m1').log + pair.member('w').log);
  await until(isRefused, 90_000, 'healing to refuse');
  expect(refusal('replication failover db')).toContain('uploads');
  expect(ok('list -f csv -c L')).toBe('m2\nm2\nm2');
  expect(existsSync(source)).toBe(false);
  mkdirSync(source);
  ok('replication failover db');
  await expectWholeOn('m1', 'rescued');
});

/** Each name is that of a volume and of its remaining user. The commands take the volume from its carrier, `NAME-first`. */
const HANDOVERS = [
  { name: 'deleted', pool: 'local', commands: ['delete deleted-first'] },
  { name: 'detached', pool: 'local', commands: ['config device remove detached-first data', 'replication sync detached-first'] },
  { name: 'unset', pool: 'local', commands: ['config unset unset-first replication.members'] },
  { name: 'streamed', pool: 'cow', commands: ['delete streamed-first'] },
];

function shareVolume(name: string, pool: string): void {
  ok(`storage volume create ${pool} ${name} --target m1`);
  const users = [`${name}-first`, name];
  for (const user of users) {
    ok(`init bb ${user} --target m1 -c replication.interval=1h`);
    ok(`storage volume attach ${pool} ${name} ${user} data /data`);
    ok(`config set ${user} replication.members=m1,m2`);
  }
  ok(`start ${name}`);
  pair.sh(name, 'echo early >/data/marker');
  ok(`storage volume snapshot create ${pool} ${name} early`);
  pair.sh(name, 'echo sent >/data/marker');
  ok(`replication sync ${name}`);
}

const countRows = (where: string): number =>
  Number(/count (\d+)/.exec(pair.ok('admin', 'sql', 'global', `SELECT 'count ' || COUNT(*) FROM replicas WHERE ${where}`))?.[1]);

async function expectNoLeftovers(): Promise<void> {
  await until(() => countRows('IFNULL(instance_id, 0) NOT IN (SELECT id FROM instances)') === 0, 20_000, 'the former replicas to go');
  const keys = pair.ok('admin', 'sql', 'global', 'SELECT key FROM replicas');
  const trees = ['local', 'cow'].flatMap((pool) => pair.trees('m2', pool));
  expect(trees.filter((tree) => !keys.includes(/x-replica\.(\w{16})/.exec(tree)?.[1] ?? tree))).toEqual([]);
}

test('a power cut during the handover of a shared volume leaves its data to the remaining user', async () => {
  await pair.bringBack();
  await pair.enableHealing(11);
  pair.createPool('cow', 'btrfs', 'size=512MiB');
  for (const { name, pool } of HANDOVERS) shareVolume(name, pool);
  // A directory with the volume's name makes the holder refuse it, so that the handover cannot end.
  const obstacles = HANDOVERS.map(({ name, pool }) => pair.poolPath('m2', pool, `custom/default_${name}`));
  for (const path of obstacles) mkdirSync(path);
  for (const { name, commands } of HANDOVERS) {
    for (const command of commands) ok(command);
    expect(refusal(`replication sync ${name}`)).toContain('Move it away');
    expect(pair.status(name).copies).toMatchObject([{ status: 'current', error: expect.stringContaining('Move it away') }]);
    expect(statusOf(name)).toContain('AUTOMATIC');
    pair.sh(name, 'echo late >/data/marker');
  }
  await pair.member('m2').crash();
  await pair.member('m2').launch();
  await until(() => statusOf('deleted').includes('AUTOMATIC'), 30_000, 'the holder to be back');
  await pair.lose('m1', 'power loss');
  for (const path of obstacles) rmSync(path, { recursive: true });
  for (const { name } of HANDOVERS) {
    await pair.untilRunsOn('m2', name);
    expect(pair.sh(name, 'cat /data/marker')).toBe('sent');
  }
  await pair.bringBack();
  for (const { name, pool } of HANDOVERS) {
    await pair.untilCurrent(name);
    const snapshots = pair.poolPath('m2', pool, `custom-snapshots/default_${name}`);
    const markers = readdirSync(snapshots).map((snapshot) => readFileSync(join(snapshots, snapshot, 'marker'), 'utf8'));
    expect(markers).toEqual(['early\n', 'late\n']);
  }
  expect([...pair.doubles]).toEqual([]);
});

test('the former replica of a shared volume is removed after its handover', async () => {
  shareVolume('passed', 'local');
  ok('delete passed-first');
  ok('replication sync passed');
  await expectNoLeftovers();
  expect(pair.status('passed').copies).toMatchObject([{ status: 'current', error: '' }]);
});
