import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';

const VOLUME = { type: 'disk', pool: 'pool', source: 'data', path: '/data' };
const NONE = { type: 'none' };
let slice: DaemonSlice;

async function outcome(method: 'POST' | 'PUT' | 'PATCH', url: string, body: object): Promise<string> {
  const answer = await slice.ask(method, url, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const start = (name: string, query = ''): Promise<string> => outcome('PUT', `/1.0/instances/${name}/state${query}`, { action: 'start' });

async function copy(name: string, more: object = {}, source = 'shop-db', query = ''): Promise<string> {
  const post = { name, source: { type: 'copy', source, project: 'default' }, ...more };
  expect(await outcome('POST', `/1.0/instances${query}`, post)).toBe('');
  return start(name, query);
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'data' });
  const devices = { data: VOLUME, files: { type: 'disk', source: slice.dir, path: '/files' } };
  const config = { 'user.apply.set': 'default/compose.shop /1.0/instances/shop-db' };
  expect(await outcome('POST', '/1.0/instances', { name: 'shop-db', source: NONE, config, devices, start: true })).toBe('');
  expect(await outcome('POST', '/1.0/instances/shop-db/snapshots', { name: 'before' })).toBe('');
});
afterAll(() => slice.dispose());

test('a copy of a service does not start on the volumes and host paths of its stack', async () => {
  expect(await copy('trial')).toMatch(/data of stack "shop" through disk "data" \(data\), disk "files"/);
  expect(await copy('earlier', { devices: { data: NONE } }, 'shop-db/before')).toMatch(/through disk "files"/);
  await slice.ok('POST', '/1.0/projects', { name: 'other', config: { 'features.profiles': 'false', 'features.storage.volumes': 'false' } });
  expect(await copy('shop-db', {}, 'shop-db', '?project=other')).toMatch(/through disk "data"/);
});

test('it starts if it only reads them, or is no longer marked as a copy', async () => {
  expect(await copy('reader', { devices: { data: { ...VOLUME, readonly: 'true' }, files: NONE } })).toBe('');
  expect(await outcome('PATCH', '/1.0/instances/trial', { config: { 'user.apply.set': '' } })).toBe('');
  expect(await start('trial')).toBe('');
});

test('a fork needs a choice for a writable host path', async () => {
  const fork = (devices: object): Promise<string> => outcome('POST', '/1.0/instances/shop-db/x-forks', { names: ['fork'], devices });
  expect(await fork({})).toContain('Disk "files" is no volume');
  expect(await fork({ files: NONE })).toBe('');
});
