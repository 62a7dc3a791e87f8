import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Warning } from '@incus/api/server/warning.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { NetworkAvailability } from '../../networks/state/network-availability.js';
import { missingControllers } from './host-warnings.js';
import { WarningsService } from './warnings.service.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

const all = (query = ''): Promise<Warning[]> => slice.ok('GET', `/1.0/warnings?recursion=1${query}`);
const debug = (body: object) => slice.ask('POST', '/internal/debug/warnings', { type_code: 0, ...body });
const written = (): Promise<void> => slice.get(WarningsService).stop();
const clear = async (): Promise<void> => {
  await written();
  for (const { uuid } of await all()) await slice.ok('DELETE', `/1.0/warnings/${uuid}`);
};

test('the same warning is counted, and another project makes another one', async () => {
  await clear();
  for (const body of [{ message: 'a' }, { message: 'b' }, { message: 'c', project: 'default' }])
    expect((await debug(body)).status).toBe(200);
  expect(
    (await all()).map(({ count, last_message: text, project, status, severity, type }) => [count, text, project, status, severity, type]),
  ).toEqual([
    [2, 'b', '', 'new', 'low', 'Undefined warning'],
    [1, 'c', 'default', 'new', 'low', 'Undefined warning'],
  ]);
  expect((await all('&project=default')).length).toBe(1);
});

test('what does not exist cannot be warned of', async () => {
  for (const body of [
    { project: 'foo' },
    { type_code: 999 },
    { entity_type_code: 0, entity_id: 0 },
    { entity_type_code: 77, entity_id: 1 },
    { location: 'x' },
  ])
    expect((await debug(body)).status).toBe(400);
});

test('a warning is acknowledged, becomes new again, and goes', async () => {
  await clear();
  await debug({ message: 'm', entity_type_code: 2, entity_id: 1 });
  const [warning] = await all();
  expect(warning?.entity_url).toBe('/1.0/profiles/default');
  const path = `/1.0/warnings/${warning?.uuid ?? ''}`;
  await slice.ok('PUT', path, { status: 'acknowledged' });
  expect((await all('&filter=status%20eq%20new')).length).toBe(0);
  await slice.ok('PATCH', path, { status: 'new' });
  expect((await slice.ask('PUT', path, { status: 'resolved' })).status).toBe(403);
  expect((await slice.ask('PUT', path, { status: 'x' })).error).toBe('Invalid warning type "x"');
  expect(await slice.ok('GET', '/1.0/warnings')).toEqual([path]);
  await slice.ok('DELETE', path);
  expect((await slice.ask('GET', path)).status).toBe(404);
  expect(slice.actions().slice(-3)).toEqual([`warning-acknowledged ${path}`, `warning-reset ${path}`, `warning-deleted ${path}`]);
});

test('a network that is down is warned of until it is up, and counted when it fails again', async () => {
  await clear();
  await slice.ok('POST', '/1.0/networks', { name: 'br', config: { 'ipv4.address': 'none', 'ipv6.address': 'none' } });
  const { id } = slice.store.readNow((view) => view.get<{ id: number }>("SELECT id FROM networks WHERE name = 'br'")) ?? { id: 0 };
  const network = slice.get(NetworkAvailability);
  const seen: unknown[] = [];
  for (const step of [
    () => network.setUnavailable(id, 'no bridge'),
    () => network.setAvailable(id),
    () => network.setUnavailable(id, 'again'),
  ]) {
    step();
    await written();
    seen.push((await all()).map(({ type, status, severity, count, entity_url: url }) => [type, status, severity, count, url]));
  }
  const line = (status: string, count: number) => [['Network unavailable', status, 'high', count, '/1.0/networks/br']];
  expect(seen).toEqual([line('new', 1), line('resolved', 1), line('new', 2)]);
  network.setAvailable(id);
  await slice.ok('DELETE', '/1.0/networks/br');
  expect(await all()).toEqual([]);
});

test('after a restart what was not seen again is over', async () => {
  await clear();
  slice.get(WarningsService).report({ kind: 'autostartFailure', message: 'm' });
  await written();
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  await written();
  expect((await all()).filter(({ type }) => type === 'Failed to autostart instance').map(({ status }) => status)).toEqual(['resolved']);
});

test('what a host lacks', () => {
  const at = { version: 'v2' as const, mountPoint: '/sys/fs/cgroup' };
  const layout = (...names: string[]) => new Map(names.map((name) => [name, at]));
  const modern = {
    controllers: layout('cpuset', 'cpu', 'io', 'memory', 'hugetlb', 'pids'),
    unified: '/sys/fs/cgroup',
    swapAccounting: true,
    diskWeights: true,
  };
  expect(missingControllers(modern)).toEqual([]);
  expect(missingControllers({ controllers: layout('cpu'), unified: undefined, swapAccounting: false, diskWeights: false })).toEqual([
    'missingBlkio',
    'missingBlkioWeight',
    'missingCpuset',
    'missingDevices',
    'missingFreezer',
    'missingHugetlb',
    'missingMemory',
    'missingPids',
    'missingSwap',
  ]);
});
