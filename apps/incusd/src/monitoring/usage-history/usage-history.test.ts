import { copyFileSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { UsageHistory } from '@incus/api/host/usage.js';
import type { InstanceGlance } from '@incus/api/instances/instance-summary.js';
import { connect } from '@incus/client/connect.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { historyKey, prefillUsage } from '../../../../../test/fixtures/usage-history.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { Log } from '../../core/log.js';
import { DiskReserve } from '../../core/member/disk-reserve.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { UsageRecorder } from './usage-recorder.js';
import { UsageSweeper } from './usage-sweeper.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());
afterEach(() => void jest.restoreAllMocks());

const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
  expect(await slice.outcome(await slice.ask(...request))).toBe('');
const create = (name: string, more: object = {}): Promise<void> =>
  done('POST', '/1.0/instances', { name, source: { type: 'none' }, ...more });
const history = (name: string, range = 'hour'): Promise<UsageHistory> => slice.ok('GET', `/1.0/x-usage/instances/${name}?range=${range}`);
const measured = (values: readonly (number | null)[]): number[] => values.filter((value) => value !== null);
const cpuOf = async (name: string, range = 'hour'): Promise<number[]> => measured((await history(name, range)).series.cpu);
const fileOf = (key: string): string => join(slice.dir, 'database', 'usage', key);
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;
const warnings = () => jest.spyOn(slice.get<Log>(Log.token as never), 'warn');

/** Rates need two readings. */
async function twoRounds(): Promise<void> {
  for (let round = 0; round < 2; round++) await slice.get(UsageRecorder).round();
}

test('containers, VMs and the server have a history after two rounds, and a stopped instance has none', async () => {
  await create('c1', { start: true, config: { 'limits.cpu': '2', 'limits.cpu.allowance': '50ms/100ms', 'limits.memory': '256MiB' } });
  await create('v1', { start: true, type: 'virtual-machine' });
  await create('stopped');
  await twoRounds();
  const incus = await connect({ socket: join(slice.dir, 'unix.socket') });
  const [container, vm, server] = await Promise.all([incus.instances.usage('c1'), incus.instances.usage('v1', 'year'), incus.usage('day')]);
  incus.close();
  expect(container).toMatchObject({ step: 10, totals: { cpu: 0.5, memory: 256 * 2 ** 20 } });
  expect(vm).toMatchObject({ step: 86_400, totals: { cpu: 1, memory: 2 ** 30 } });
  expect(Object.keys(server.totals)).toEqual(['cpu', 'memory', 'disk']);
  for (const { series } of [container, vm, server])
    expect(Object.entries(series).filter(([, values]) => measured(values).length === 0)).toEqual([]);
  const stopped = await history('stopped');
  expect([measured(Object.values(stopped.series).flat()), stopped.totals]).toEqual([[], {}]);
});

test('glances are of the named instances that run', async () => {
  const glances = await slice.ok<InstanceGlance[]>('GET', '/1.0/x-instance-glances?name=c1&name=stopped&name=missing');
  expect(glances).toMatchObject([{ name: 'c1', project: 'default', addresses: [] }]);
  expect([glances[0]?.cpu.length, measured(glances[0]?.cpu ?? []).length > 0]).toEqual([30, true]);
  expect(glances[0]?.memory).toBeGreaterThan(2 ** 20);
  expect(await slice.ok('GET', '/1.0/x-instance-glances')).toEqual([]);
});

test('a guest that does not answer has one question open, and its glance has no addresses', async () => {
  const answers: (() => void)[] = [];
  const state = jest
    .spyOn(driver(), 'state')
    .mockImplementation(() => new Promise((_, reject) => answers.push(() => reject(new Error('gone')))));
  const ask = (): Promise<InstanceGlance[]> => slice.ok('GET', '/1.0/x-instance-glances?name=c1&name=v1');
  for (const glances of await Promise.all([ask(), ask()])) expect(glances).toMatchObject([{ name: 'c1', addresses: [] }, { name: 'v1' }]);
  expect(state).toHaveBeenCalledTimes(1);
  for (const answer of answers) answer();
});

test.each([
  ['/1.0/x-usage/server?range=week', 400, 'Invalid range "week". Use one of hour, day, month, year'],
  ['/1.0/x-usage/server?target=other', 404, 'Cluster member not found'],
  ['/1.0/x-usage/instances/missing', 404, 'Instance not found'],
  [`/1.0/x-instance-glances?${'name=a&'.repeat(201)}`, 400, 'Ask for at most 200 instances'],
])('bad request %# is refused', async (path, status, error) => {
  expect(await slice.ask('GET', path)).toMatchObject({ status, error: expect.stringContaining(error) });
});

test('the history follows a rename, is not copied, and is deleted with its instance', async () => {
  await create('old');
  await prefillUsage(slice.dir, { instance: 'old' });
  const key = await historyKey(slice.dir, 'old');
  await done('POST', '/1.0/instances/old', { name: 'new' });
  expect((await cpuOf('new', 'year')).length).toBeGreaterThan(360);
  await create('old');
  await create('copy', { source: { type: 'copy', source: 'new' } });
  expect([await cpuOf('old', 'year'), await cpuOf('copy', 'year')]).toEqual([[], []]);
  await done('DELETE', '/1.0/instances/new');
  await until(() => !existsSync(fileOf(key)), 5_000, 'the file to be deleted');
});

test('the file of an earlier instance with the same id is not shown, and is swept', async () => {
  await slice.get(UsageRecorder).flush();
  const kept = readdirSync(fileOf(''));
  const orphan = (await historyKey(slice.dir, 'stopped')).replace(/-.*/, '-20200101');
  copyFileSync(fileOf(await historyKey(slice.dir, 'c1')), fileOf(orphan));
  expect(await cpuOf('stopped')).toEqual([]);
  await slice.get(UsageSweeper).sweep();
  expect(readdirSync(fileOf(''))).toEqual(kept);
  expect(kept).toHaveLength(3);
});

test('a full disk is reported once, and the samples are written when there is space again', async () => {
  await create('late', { start: true });
  const warn = warnings();
  const free = jest.spyOn(DiskReserve.prototype, 'freeBytes', 'get').mockReturnValue(2 ** 24);
  for (let round = 0; round < 2; round++) {
    await twoRounds();
    await slice.get(UsageRecorder).flush();
  }
  const file = fileOf(await historyKey(slice.dir, 'late'));
  expect(warn.mock.calls.filter(([, message]) => String(message).includes('usage history'))).toHaveLength(1);
  expect([existsSync(file), (await cpuOf('late')).length > 0]).toEqual([false, true]);
  free.mockRestore();
  await slice.get(UsageRecorder).flush();
  expect(existsSync(file)).toBe(true);
});

test('a reading that hangs or fails, and a pool that hangs, cost the other instances nothing', async () => {
  await slice.ok('POST', '/1.0/storage-pools', { name: 'hung', driver: 'dir' });
  const read = driver().readUsage.bind(driver());
  const never = new Promise<never>(() => undefined);
  const asked: string[] = [];
  jest.spyOn(driver(), 'readUsage').mockImplementation(async (spec) => {
    asked.push(spec.name);
    if (spec.name === 'failing') throw new Error('no cgroup');
    const reading = await (spec.name === 'hanging' ? never : read(spec));
    return reading && { ...reading, diskBytes: undefined };
  });
  const volumes = slice.get<InstanceVolumes>(InstanceVolumes.token as never);
  jest.spyOn(volumes, 'usageBytes').mockImplementation(async ({ pool }) => (pool === 'hung' ? never : 4096));
  const warn = warnings();
  await create('hanging', { start: true, devices: { root: { type: 'disk', path: '/', pool: 'hung' } } });
  for (const name of ['failing', 'healthy']) await create(name, { start: true });
  const hasDisk = async (): Promise<boolean> => (await twoRounds(), (await history('healthy')).series.disk.includes(4096));
  await until(hasDisk, 5_000, 'the usage of the root disk');
  expect(asked.filter((name) => name === 'hanging')).toHaveLength(1);
  expect(warn.mock.calls.filter(([, message]) => String(message).includes('usage of an instance'))).toMatchObject([
    [{ instance: 'failing' }, expect.any(String)],
  ]);
});

test('a stop of the daemon writes what is in memory', async () => {
  await create('last', { start: true });
  await twoRounds();
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  expect(await cpuOf('last')).not.toEqual([]);
});
