/** Two servers and a witness: each kind of loss on `dir` and btrfs, moves, crashes during updates, a full pool, and a VM. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import { loseAndRestore } from '../fixtures/failover-scenario.js';
import { machineFiles } from '../fixtures/machine.js';
import { type Loss, ReplicatedPair } from '../fixtures/replicated-pair.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(900_000);

const MIB = 1024 ** 2;
let pair: ReplicatedPair;

const sentBytes = (name: string): number => pair.status(name).copies[0]?.sent_bytes ?? Infinity;
const untilNoTrees = (pool: string): Promise<void> =>
  until(() => [...pair.trees('m1', pool), ...pair.trees('m2', pool)].length === 0, 30_000, 'all copies to go');

beforeAll(async () => {
  process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
  pair = await ReplicatedPair.start();
  pair.createPool('dir', 'dir');
  pair.createPool('btrfs', 'btrfs', 'size=1GiB');
  await pair.enableHealing(11);
});

afterAll(() => pair.dispose());

describe.each<[string, Loss[]]>([
  ['dir', ['power loss', 'cut link']],
  ['btrfs', ['power loss', 'cut link', 'frozen daemon']],
])('a container on %s', (pool, losses) => {
  const name = `on-${pool}`;

  test('is copied with its snapshots, and then only its changes are sent', async () => {
    pair.launchCounter(name, pool);
    pair.sh(name, 'head -c 20000000 /dev/urandom >/root/large; echo first >/root/note; echo first >/data/note');
    pair.ok('snapshot', 'create', name, 'early');
    pair.ok('storage', 'volume', 'snapshot', 'create', pool, `${name}-data`, 'early');
    pair.sh(name, 'echo second >/root/note');
    pair.ok('config', 'set', name, 'replication.members=m2', 'replication.interval=5s');
    await pair.untilCurrent(name);
    pair.ok('snapshot', 'rename', name, 'early', 'renamed');
    pair.ok('replication', 'sync', name);
    expect(sentBytes(name)).toBeLessThan(MIB);
  });

  test.each(losses)('runs again after a %s, never twice, and returns with all its data', (loss) => loseAndRestore(pair, name, pool, loss));

  test('moves to its copy by hand with only the difference, and is copied back the same way', async () => {
    pair.ok('config', 'set', name, 'replication.interval=1h');
    const large = pair.sh(name, 'md5sum /root/large');
    expect(pair.ok('replication', 'failover', name)).toContain('is now on "m2". Nothing was lost');
    await pair.untilCurrent(name);
    pair.ok('replication', 'sync', name);
    expect(sentBytes(name)).toBeLessThan(MIB);
    pair.ok('cluster', 'evacuate', 'm2', '--force');
    await pair.untilRunsOn('m1', name);
    expect(pair.sh(name, 'md5sum /root/large')).toBe(large);
    pair.ok('cluster', 'restore', 'm2', '--force');
    await pair.untilRunsOn('m2', name);
  });

  test('has kept its snapshots, follows a restore and a rename, and leaves nothing when it is deleted', async () => {
    pair.ok('stop', '--force', name);
    pair.ok('snapshot', 'restore', name, 'renamed');
    pair.ok('config', 'set', name, 'replication.members=m1,m2');
    pair.ok('rename', name, 'other');
    pair.ok('move', 'other', '--target', 'm1');
    expect(pair.ok('file', 'pull', 'other/root/note', '-')).toBe('first');
    expect(readFileSync(pair.poolPath('m1', pool, 'custom-snapshots', `default_${name}-data`, 'early/note'), 'utf8')).toBe('first\n');
    pair.ok('delete', 'other');
    pair.ok('storage', 'volume', 'delete', pool, `${name}-data`);
    await untilNoTrees(pool);
    expect([...pair.doubles]).toEqual([]);
  });
});

test.each(['dir', 'btrfs'])('rsync on %s finds changes that keep size and time: renames, snapshots and restores', async (pool) => {
  const [name, volume] = [`same-${pool}`, `same-${pool}-data`];
  const volumePath = (...parts: string[]): string => pair.poolPath('m1', pool, 'custom', `default_${volume}`, ...parts);
  const nest = (): unknown => pool === 'btrfs' && execFileSync('btrfs', ['subvolume', 'create', volumePath('nested')]);
  const copied = (label: RegExp): string[] =>
    pair
      .trees('m2', pool)
      .filter((path) => label.test(path) && existsSync(join(path, 'app')))
      .map((path) => readFileSync(join(path, 'app/lib/note'), 'utf8').trim());
  const synced = (): string[] => {
    pair.ok('replication', 'sync', name);
    const marks = pair.ok('admin', 'sql', 'global', 'SELECT mark FROM replicas').match(/m[0-9a-f]{12}/g) ?? [];
    return copied(new RegExp(`(${marks.join('|')})$`));
  };
  pair.launchCounter(name, pool);
  if (pool === 'btrfs') pair.ok('storage', 'volume', 'set', pool, volume, 'size=50MiB');
  pair.sh(name, 'cd /data; mkdir -p app/lib new/lib; echo old >app/lib/note; echo new >new/lib/note; touch -t 202001010000 */lib/note');
  pair.ok('storage', 'volume', 'snapshot', 'create', pool, volume, 'early');
  // With a nested subvolume, btrfs sends no stream.
  nest();
  pair.ok('config', 'set', name, 'replication.members=m2', 'replication.interval=1h');
  await pair.untilCurrent(name);
  expect(synced()).toEqual(['old']);
  pair.sh(name, 'cd /data; mv app old; mv new app; touch app/pid');
  pair.ok('storage', 'volume', 'snapshot', 'create', pool, volume, 'late');
  expect([synced(), copied(/\.s\d+$/).sort()]).toEqual([['new'], ['new', 'old']]);
  pair.ok('stop', '--force', name);
  pair.ok('storage', 'volume', 'snapshot', 'restore', pool, volume, 'early');
  nest();
  expect(synced()).toEqual(['old']);
  pair.ok('delete', name);
  pair.ok('storage', 'volume', 'delete', pool, volume);
  await untilNoTrees(pool);
});

test('a container without copies moves with --refresh, also by the client of Incus 7.0, and leaves nothing', async () => {
  pair.launchCounter('plain', 'dir');
  pair.sh('plain', 'echo kept >/data/note');
  expect(pair.refusal('move', 'plain', '--target', 'm2', '--refresh')).toContain('--stateless');
  pair.member('m1').ok(['move', 'plain', '--target', 'm2', '--stateless', '--refresh'], { client: '7.0' });
  await pair.untilRunsOn('m2', 'plain');
  pair.ok('move', 'plain', '--target', 'm1', '--stateless', '--refresh');
  expect(pair.sh('plain', 'cat /data/note')).toBe('kept');
  await untilNoTrees('dir');
  expect(existsSync(pair.poolPath('m2', 'dir', 'containers/plain'))).toBe(false);
  pair.ok('delete', '--force', 'plain');
});

test('after kill -9 of either end during updates, the copy shows one instant; a tree of unknown origin stays', async () => {
  pair.ok('config', 'set', 'cluster.healing_threshold=0');
  const foreign = pair.poolPath('m2', 'dir', 'containers', 'x-replica.0123456789abcdef_1.m0');
  mkdirSync(foreign);
  pair.launchCounter('killed', 'dir');
  pair.ok('config', 'set', 'killed', 'replication.members=m2', 'replication.interval=1h');
  await pair.untilCurrent('killed');
  const markOf = (): string =>
    /m[0-9a-f]{12}/.exec(pair.ok('admin', 'sql', 'global', "SELECT mark FROM replicas WHERE mark <> ''"))?.[0] ?? '';
  for (const victim of ['m1', 'm2', 'm1', 'm2'] as const) {
    pair.sh('killed', 'head -c 30000000 /dev/urandom >/root/large');
    const before = new Set(pair.trees('m2', 'dir'));
    const update = pair.member('m1').incusInBackground(['replication', 'sync', 'killed']);
    await until(() => pair.trees('m2', 'dir').some((path) => !before.has(path)), 30_000, 'the update to begin', 1);
    await pair.member(victim).crash();
    await update;
    await pair.member(victim).launch();
    const [root = '', data = ''] = pair.trees('m2', 'dir').filter((path) => path.endsWith(markOf()));
    const lines = (path: string): string[] => readFileSync(path, 'utf8').trim().split('\n');
    expect(lines(join(root, 'rootfs/root/count')).slice(-2)).toContain(lines(join(data, 'count')).at(-1));
    await pair.untilRunsOn('m1', 'killed');
  }
  expect(existsSync(foreign)).toBe(true);
  rmSync(foreign, { recursive: true });
});

test('without a lease, a failover from a silent member is refused; with one it waits for the fence', async () => {
  await pair.lose('m1', 'frozen daemon');
  await until(() => pair.ok('cluster', 'show', 'm1').includes('No heartbeat'), 30_000, 'the member to be missed');
  expect(pair.refusal('replication', 'failover', 'killed')).toContain('may still run the instance');
  await pair.bringBack();
  await pair.enableHealing(11);
  pair.ok('config', 'set', 'killed', 'cluster.evacuate=stop');
  await pair.lose('m1', 'cut link');
  await until(() => pair.ok('cluster', 'show', 'm1').includes('No heartbeat'), 30_000, 'the member to be missed');
  expect(pair.ok('replication', 'failover', 'killed')).toMatch(/is now on "m2". It lacks at most \d+ s/);
  await pair.untilRunsOn('m2', 'killed');
  await pair.bringBack();
  await pair.untilCurrent('killed');
  expect([...pair.doubles]).toEqual([]);
  pair.ok('delete', '--force', 'killed');
});

test('a full pool keeps the previous copy, and is reported until there is space again', async () => {
  pair.launchCounter('full', 'btrfs');
  pair.ok('config', 'set', 'full', 'replication.members=m2', 'replication.interval=1h');
  await pair.untilCurrent('full');
  const ballast = pair.poolPath('m2', 'btrfs', 'ballast');
  expect(() => writeFileSync(ballast, Buffer.alloc(1024 * MIB, randomBytes(MIB)), { flush: true })).toThrow('ENOSPC');
  pair.sh('full', 'head -c 100000000 /dev/urandom >/root/large');
  expect(pair.refusal('replication', 'sync', 'full')).toMatch(/space/);
  expect(pair.status('full').copies).toMatchObject([{ status: 'current', error: expect.stringMatching(/space/) }]);
  rmSync(ballast);
  // btrfs frees the space a little later.
  const isSent = (): boolean => pair.member('m1').incus(['replication', 'sync', 'full'], { client: 'ours' }).status === 0;
  await until(isSent, 60_000, 'an update to succeed', SLOW_POLL_MS);
  expect(pair.status('full').copies).toMatchObject([{ status: 'current', error: '' }]);
  pair.ok('delete', '--force', 'full');
});

test('a VM is copied by its changed blocks, with a block volume and its NVRAM, and runs again after a power loss', async () => {
  const answers = (on: 'm1' | 'm2'): Promise<void> =>
    until(() => pair.member(on).incus(['exec', 'vm', '--', 'true']).status === 0, 120_000, 'the agent to answer', SLOW_POLL_MS);
  // The guest names its disks in any order.
  const disk = '/dev/$(grep -lx 32768 /sys/block/sd?/size | cut -d/ -f4)';
  const write = (text: string): string => pair.sh('vm', `echo ${text} | dd of=${disk} bs=512 seek=9000 conv=fsync`);
  const written = (): string => pair.sh('vm', `dd if=${disk} bs=512 skip=9000 count=1 2>/dev/null | head -n 1`);
  pair.ok('image', 'import', machineFiles().image, '--alias', 'tiny');
  const keys = ['security.secureboot=false', 'limits.memory=256MiB', 'replication.members=m2', 'replication.interval=1h'];
  pair.ok(
    'init',
    'tiny',
    'vm',
    '--vm',
    '--storage',
    'dir',
    '--target',
    'm1',
    '-d',
    'root,size=200MiB',
    ...keys.flatMap((key) => ['-c', key]),
  );
  pair.ok('storage', 'volume', 'create', 'dir', 'disk', '--type=block', 'size=16MiB', '--target', 'm1');
  pair.ok('storage', 'volume', 'attach', 'dir', 'disk', 'vm');
  await pair.untilCurrent('vm');
  pair.ok('start', 'vm');
  await answers('m1');
  for (const text of ['one', 'two', 'copied']) {
    write(text);
    pair.ok('replication', 'sync', 'vm');
  }
  expect(sentBytes('vm')).toBeLessThan(MIB);
  const nvram = readFileSync(pair.poolPath('m1', 'dir', 'virtual-machines/vm/qemu.nvram'));
  const [copy = ''] = pair.trees('m2', 'dir').filter((path) => path.includes('/virtual-machines/'));
  expect(readFileSync(join(copy, 'qemu.nvram')).equals(nvram)).toBe(true);
  write('lost');

  await pair.lose('m1', 'power loss');
  await pair.untilRunsOn('m2', 'vm');
  await answers('m2');
  expect(written()).toBe('copied');
  const { findings } = JSON.parse(pair.ok('query', '/1.0/x-health')) as HealthReport;
  expect(findings).toContainEqual(expect.objectContaining({ check: 'replication', message: expect.stringContaining('not yet saved') }));
  expect(pair.ok('query', '--raw', '/1.0/metrics')).toContain('incus_replication_current');
  await pair.bringBack();
  await pair.untilCurrent('vm');
  const snapshot = pair.status('vm').last_failover?.snapshot ?? '';
  expect(readFileSync(pair.poolPath('m2', 'dir', 'custom-snapshots/default_disk', snapshot, 'root.img')).includes('lost\n')).toBe(true);
  write('returned');
  pair.ok('cluster', 'restore', 'm1', '--force');
  await answers('m1');
  expect(written()).toBe('returned');
  expect([...pair.doubles]).toEqual([]);
  pair.ok('delete', '--force', 'vm');
});

test('the forced removal of a member keeps its replicated instances, stopped', async () => {
  pair.ok('config', 'set', 'cluster.healing_threshold=0');
  pair.launchCounter('last', 'dir');
  pair.sh('last', 'echo kept >/data/note');
  pair.ok('config', 'set', 'last', 'replication.members=m2');
  await pair.untilCurrent('last');
  await pair.lose('m1', 'power loss');
  pair.ok('cluster', 'remove', 'm1', '--force', '--yes');
  expect(pair.ok('list', 'last', '-f', 'csv', '-c', 'sL')).toBe('STOPPED,m2');
  pair.ok('start', 'last');
  expect(pair.sh('last', 'cat /data/note')).toBe('kept');
});
