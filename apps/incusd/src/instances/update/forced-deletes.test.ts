import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const create = async (name: string, more: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, ...more }))).toBe('');

test.each([
  ['running', { start: true }],
  ['stopped', {}],
  ['ephemeral', { start: true, ephemeral: true }],
])('one request deletes a %s instance', async (name, post) => {
  await create(name, post);
  expect(await slice.outcome(await slice.ask('DELETE', `/1.0/instances/${name}?x-force=true`))).toBe('');
  expect(await slice.ok('GET', '/1.0/instances')).toEqual([]);
  expect(slice.actions().includes(`instance-stopped /1.0/instances/${name}`)).toBe(name !== 'stopped');
});

test('a protected instance is refused, and keeps running', async () => {
  await create('c', { start: true, config: { 'security.protection.delete': 'true' } });
  expect((await slice.ask('DELETE', '/1.0/instances/c?x-force=true')).error).toBe('Instance is protected');
  expect(await slice.ok('GET', '/1.0/instances/c')).toMatchObject({ status: 'Running' });
});
