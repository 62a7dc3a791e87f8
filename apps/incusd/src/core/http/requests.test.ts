import { request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'kept' });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' }, devices }))).toBe('');
});
afterAll(() => slice.dispose());

test.each([0, 1, 2])('a list of one type of instance has no other (recursion %i)', async (recursion) => {
  const list = async (query: string): Promise<unknown[]> => slice.ok('GET', `/1.0/instances?recursion=${recursion}&${query}`);
  expect(await list('instance-type=virtual-machine')).toEqual([]);
  expect(await list('instance_type=virtual-machine')).toEqual([]);
  expect(await list('instance-type=container')).toHaveLength(1);
  expect(await list('instance-type=')).toHaveLength(1);
  expect(await slice.ask('GET', `/1.0/instances?recursion=${recursion}&instance-type=vm`)).toMatchObject({
    status: 400,
    error: 'Invalid instance type',
  });
});

test('a change of all instances of a project that does not exist is no success', async () => {
  const change = await slice.ask('PUT', '/1.0/instances?project=nosuch', { state: { action: 'stop', force: true } });
  expect(change).toMatchObject({ status: 404, error: 'Project not found' });
});

test.each([
  ['DELETE', '/1.0/storage-pools/pool/volumes/custom/kept', undefined],
  ['POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'unwanted' }],
  ['PATCH', '/1.0/storage-pools/pool', { config: { 'user.a': 'b' } }],
  ['PATCH', '/1.0', { config: { 'user.a': 'b' } }],
  ['GET', '/1.0/resources', undefined],
  ['GET', '/1.0/storage-pools/pool', undefined],
] as const)('a server alone does not do what is meant for a member: %s %s', async (method, path, body) => {
  expect(await slice.ask(method, `${path}?target=nosuch`, body)).toMatchObject({ status: 404, error: 'Cluster member not found' });
  const volumes = (await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom?target=none')) as string[];
  expect(volumes).toEqual(['/1.0/storage-pools/pool/volumes/custom/kept']);
  expect(((await slice.ok('GET', '/1.0')) as { readonly config: object }).config).not.toHaveProperty('user.a');
});

test('a long filter and the cookies of a browser are read: up to 1 MiB', async () => {
  const filter = `name eq ${'x'.repeat(400_000)}`.replaceAll(' ', '+');
  const cookies = { cookie: 'c'.repeat(400_000) };
  expect(await slice.ask('GET', `/1.0/instances?filter=${filter}`, undefined, cookies)).toMatchObject({ status: 200, metadata: [] });
  const tooLong = { socketPath: join(slice.dir, 'unix.socket'), path: '/1.0', agent: false, headers: { cookie: 'c'.repeat(1_100_000) } };
  const status = await new Promise((resolve, reject) => {
    const asked = request(tooLong, (response) => resolve(response.resume().statusCode));
    asked.once('error', reject).end();
  });
  expect(status).toBe(431);
});
