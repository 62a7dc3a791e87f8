/**
 * Generated workloads with no setting beyond the README's. After each disaster every marker is back, or a command has failed before and
 * named its place. `INCUS_TEST_WORKLOADS=FAKE,REAL` sets the numbers of seeds.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { runSeed } from '../../tools/test/seed.mjs';
import { BackupCommands, PASSWORD } from '../fixtures/backup-commands.js';
import { ask } from '../fixtures/corpus-stack.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { powerOff } from '../fixtures/fence.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { APPLICATION_IMAGE, MarkedWorkload, SYSTEM_IMAGE } from '../fixtures/marked-workload.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { savedImage } from '../fixtures/saved-images.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(1_800_000);

const [FAKE_SEEDS = 0, REAL_SEEDS = 0] = (process.env['INCUS_TEST_WORKLOADS'] ?? '200,30').split(',').map(Number);
/** So many workloads share a server. Those of each fifth round run in a cluster. */
const PER_ROUND = { fake: 20, real: 6 };
const AT_ONCE = 4;

/** A version that damages its data, and fails. Fake drivers run no command, so there it cannot start. */
const BROKEN = {
  real: { command: ['sh', '-c', 'rm -f /*/marker; exit 1'] },
  fake: { environment: { VERSION: '2' }, 'x-incus': { config: { 'security.protection.start': 'true' } } },
};

const top = mkdtempSync(join(tmpdir(), 'incus-ts-nothing-lost-'));
const passwordFile = join(top, 'password');
let systemImage: string;

const ok = (server: TestDaemon, line: string): string => server.ok(line.split(' '), { client: 'ours', timeoutMs: 900_000 });
const rowsOf = (server: TestDaemon, table: string): number =>
  Number(
    server
      .ok(['admin', 'sql', 'global', '-f', 'csv', `SELECT count(*) FROM ${table}`], { client: 'ours' })
      .trim()
      .split('\n')
      .at(-1),
  );

async function forEach<T>(workloads: readonly MarkedWorkload[], work: (workload: MarkedWorkload) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let first = 0; first < workloads.length; first += AT_ONCE)
    results.push(...(await Promise.all(workloads.slice(first, first + AT_ONCE).map(work))));
  return results;
}

function addPool(server: TestDaemon): void {
  ok(server, 'storage create default dir');
  ok(server, 'profile device add default root disk path=/ pool=default');
}

/** Each gets the marker "saved". */
async function deploy(server: TestDaemon, repository: string, workloads: readonly MarkedWorkload[]): Promise<void> {
  addPool(server);
  ok(server, `image import ${systemImage} --alias ${SYSTEM_IMAGE}`);
  ok(server, `image import ${top}/box.tar`);
  await quickRepository(repository, PASSWORD);
  ok(server, `backup repository create disk ${repository} --password-file ${passwordFile}`);
  await forEach(workloads, (one) => one.deploy(server).then(() => one.mark(server, 'saved')));
}

/** @returns Those that are protected. The others were refused for one of their host paths. */
async function protect(server: TestDaemon, workloads: readonly MarkedWorkload[]): Promise<MarkedWorkload[]> {
  const refusals = await forEach(workloads, (one) => one.protect(server));
  expect(refusals.filter((text, index) => text !== '' && !workloads[index]?.isNamedIn(text))).toEqual([]);
  return workloads.filter((_, index) => refusals[index] === '');
}

async function runAlone(drivers: keyof typeof BROKEN, seeds: readonly number[], folder: string): Promise<void> {
  const start = (): Promise<TestDaemon> => TestDaemon.start({ name: 'nothing-lost', flags: drivers === 'fake' ? ['--fake'] : [] });
  const host = join(folder, 'host');
  const all = seeds.map((seed) => new MarkedWorkload(seed, host));
  const stacks = all.filter(({ isStack }) => isStack);
  let server = await start();
  const lost = async (marker?: string): Promise<string[]> => (await forEach(all, (one) => one.lost(server, marker))).flat();
  try {
    await deploy(server, join(folder, 'backups'), all);
    expect(await protect(server, all)).toHaveLength(all.length);
    await forEach(all, (one) => one.mark(server, 'newer'));

    const updates = await forEach(stacks, (one) => one.apply(server, BROKEN[drivers]));
    expect(updates.filter(({ status }) => status === 0)).toEqual([]);
    expect({ afterFailedUpdate: await lost() }).toEqual({ afterFailedUpdate: [] });

    let hasEnded = false;
    const interrupted = Promise.all(stacks.slice(0, AT_ONCE).map((one) => one.apply(server, BROKEN[drivers]))).then(
      () => (hasEnded = true),
    );
    await until(() => hasEnded || rowsOf(server, "workflows WHERE step = 'change'") > 0, 60_000, 'an update to change a service');
    await powerOff(server);
    await interrupted;
    await server.launch();
    await until(() => rowsOf(server, 'workflows') === 0, 120_000, 'the recovery of the updates', SLOW_POLL_MS);
    expect({ afterPowerCut: await lost() }).toEqual({ afterPowerCut: [] });

    ok(server, 'admin shutdown --force');
    await until(() => !server.isRunning, 60_000, 'the shutdown');
    await server.discard();
    rmSync(host, { recursive: true });
    for (const one of all) one.mountShares();
    server = await start();
    addPool(server);
    ok(server, `backup recover all ${folder}/backups --password-file ${passwordFile}`);
    expect({ afterLoss: await lost('saved') }).toEqual({ afterLoss: [] });
    expect(ok(server, 'list status=running -f csv -c n').trim().split('\n').sort()).toEqual(all.flatMap((one) => one.instances).sort());
    expect(ok(server, 'stack list -f csv').match(/RUNNING/g) ?? []).toHaveLength(stacks.length);
  } finally {
    if (server.isRunning) ok(server, 'admin shutdown --force');
    await until(() => !server.isRunning, 60_000, 'the shutdown');
    await server.discard();
  }
}

async function runInCluster(drivers: keyof typeof BROKEN, seeds: readonly number[], folder: string): Promise<void> {
  const cluster = await (drivers === 'fake' ? FakeCluster.start('nothing-lost', 3) : FakeCluster.startReal('nothing-lost', 3));
  const home = cluster.member(1);
  const survivor = cluster.member(2);
  try {
    // All workloads go to the member that fails.
    for (const member of ['m2', 'm3']) ok(home, `cluster set ${member} scheduler.instance=manual`);
    const all = seeds.map((seed) => new MarkedWorkload(seed, join(folder, 'host'), true));
    await deploy(home, join(folder, 'backups'), all);
    for (const member of ['m2', 'm3']) ok(home, `cluster unset ${member} scheduler.instance`);
    const workloads = await protect(home, all);
    await powerOff(home);
    const lost = await forEach(workloads, async (one) => {
      const read = (): Promise<Instance[]> =>
        Promise.all(one.instances.map((name) => ask<Instance>(survivor, 'GET', `/1.0/instances/${name}`)));
      const runsElsewhere = ({ status, location }: Instance): boolean => status === 'Running' && location !== 'm1';
      await until(async () => (await read().catch(() => undefined))?.every(runsElsewhere) === true, 120_000, 'the failover', SLOW_POLL_MS);
      const member = (await read())[0]?.location ?? '';
      await one.restoreJobVolumes(survivor, member);
      return one.lost(cluster.member(Number(member.slice(1))));
    });
    expect({ afterFailover: lost.flat() }).toEqual({ afterFailover: [] });
  } finally {
    for (const index of [1, 2, 3]) await powerOff(cluster.member(index));
    for (const index of [1, 2, 3]) await cluster.member(index).discard();
    await cluster.dispose();
  }
}

beforeAll(async () => {
  writeFileSync(passwordFile, PASSWORD);
  writeFileSync(join(top, 'box.tar'), savedImage(APPLICATION_IMAGE, { Cmd: ['sleep', '86400'] }));
  systemImage = (await busyboxImage(join(top, 'image'))).metadataPath;
});

afterAll(() => rmSync(top, { recursive: true }));

test('a recovery starts nothing on a host path that has other data', async () => {
  const folder = join(top, 'stale');
  const recover = `backup recover all ${folder}/backups --password-file ${passwordFile}`;
  const lost = await TestDaemon.start({ name: 'nothing-lost', flags: ['--fake'] });
  await deploy(lost, join(folder, 'backups'), []);
  mkdirSync(join(folder, 'data'));
  ok(lost, `create ${SYSTEM_IMAGE} web`);
  ok(lost, `config device add web data disk source=${folder}/data path=/data source.backup=true`);
  ok(lost, 'protection enable web');
  await lost.dispose();
  writeFileSync(join(folder, 'data/.gitkeep'), '');
  const incus = new BackupCommands(await TestDaemon.start({ name: 'nothing-lost', flags: ['--fake'] }));
  try {
    expect(incus.refused(recover)).toContain(`${folder}/data has data`);
    expect(incus.ok(`${recover} --keep-paths`)).toContain('The recovery is finished');
  } finally {
    await incus.daemon.dispose();
  }
});

test('a recovery starts no service on an excluded path that is gone, and health says that backups are paused', async () => {
  const folder = join(top, 'gone');
  const recover = `backup recover all ${folder}/backups --password-file ${passwordFile}`;
  const films = { type: 'bind', source: `${folder}/films`, target: '/films', 'x-incus': { backup: false } };
  const lost = await TestDaemon.start({ name: 'nothing-lost', flags: ['--fake'] });
  await deploy(lost, join(folder, 'backups'), []);
  mkdirSync(films.source);
  writeFileSync(join(folder, 'compose.yaml'), JSON.stringify({ services: { app: { image: APPLICATION_IMAGE, volumes: [films] } } }));
  ok(lost, `stack up -f ${folder}/compose.yaml`);
  ok(lost, 'protection enable gone');
  await lost.dispose();
  rmSync(films.source, { recursive: true });
  const incus = new BackupCommands(await TestDaemon.start({ name: 'nothing-lost', flags: ['--fake'] }));
  try {
    expect(incus.refused(recover)).toContain('It has existed before');
    expect((await incus.daemon.run(['cluster', 'health'])).stdout).toContain('no scheduled backup runs');
    mkdirSync(films.source);
    expect(incus.ok(recover)).toContain('The recovery is finished');
  } finally {
    await incus.daemon.dispose();
  }
});

test('a disk that is not mounted gets no new repository, and no empty backup', async () => {
  const server = await TestDaemon.start({ name: 'nothing-lost', flags: ['--fake'] });
  const incus = new BackupCommands(server);
  const disk = join(top, 'disk');
  const share = join(top, 'share');
  const create = `backup repository create disk ${disk}/backups --password-file ${passwordFile}`;
  for (const path of [disk, share]) execFileSync('mount', ['--mkdir', '-t', 'tmpfs', 'tmpfs', path]);
  try {
    addPool(server);
    incus.ok(`image import ${systemImage} --alias ${SYSTEM_IMAGE}`);
    incus.ok(create);
    incus.ok(`create ${SYSTEM_IMAGE} web`);
    incus.ok(`config device add web share disk source=${share} path=/share source.backup=true`);
    incus.ok('start web');
    incus.ok('protection enable web');
    expect(incus.ok('protection list')).not.toContain('SAME DISK');
    execFileSync('umount', [share]);
    expect(incus.refused('backup create disk web')).toContain(`It lacks ${share}: "${share}" is not mounted`);
    incus.ok('delete --force web');
    incus.ok('backup repository delete disk');
  } finally {
    for (const path of [disk, share]) spawnSync('umount', [path]);
  }
  const refusal = incus.refused(create);
  await server.dispose();
  expect([refusal, readdirSync(disk)]).toEqual([expect.stringContaining(`"${disk}" is not mounted`), []]);
});

describe.each([
  ['fake', FAKE_SEEDS],
  ['real', REAL_SEEDS],
] as const)('%s drivers', (drivers, count) => {
  const size = PER_ROUND[drivers];
  for (let round = 0; round * size < count; round++) {
    const first = (Number(runSeed()) % 100_000) * 1000 + round * size + (drivers === 'real' ? 500 : 0);
    const seeds = Array.from({ length: Math.min(size, count - round * size) }, (_, index) => first + index);
    const isClustered = round % 5 === 1;
    test(`round ${round}: ${isClustered ? 'a failover' : 'a failed update, a power cut and the loss of the server'}`, () =>
      (isClustered ? runInCluster : runAlone)(drivers, seeds, join(top, `${drivers}-${round}`)));
  }
});
