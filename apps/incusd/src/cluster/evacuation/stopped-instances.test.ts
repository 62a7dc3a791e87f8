import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.becomeMember();
});
afterAll(() => slice.dispose());

const send = async (method: 'POST' | 'PUT', url: string, body: object): Promise<string> =>
  slice.outcome(await slice.ask(method, url, body));
const stop = (): Promise<string> => send('PUT', '/1.0/instances/web/state', { action: 'stop' });

test('a stop after an evacuation frees the volumes, and the restore leaves the instance stopped', async () => {
  const [member] = await slice.ok<string[]>('GET', '/1.0/cluster/members');
  const devices = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
  await slice.ok('POST', VOLUMES, { name: 'data' });
  expect(await send('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, devices, start: true })).toBe('');
  expect(await send('POST', `${member}/state`, { action: 'evacuate' })).toBe('');
  expect((await slice.ask('POST', `${VOLUMES}/data`, { name: 'old' })).error).toContain('until you run "incus stop"');

  expect(await stop()).toBe('');
  expect(await stop()).toContain('already stopped');
  await slice.ok('POST', `${VOLUMES}/data`, { name: 'old' });

  expect(await send('POST', `${member}/state`, { action: 'restore' })).toBe('');
  expect(await slice.ok('GET', '/1.0/instances/web')).toMatchObject({ status: 'Stopped' });
});
