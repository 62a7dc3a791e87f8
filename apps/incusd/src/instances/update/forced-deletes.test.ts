import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { conflict } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceDeleteService } from './instance-delete.service.js';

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

test.each([false, true])('a protected instance is refused, and keeps running (ephemeral: %s)', async (ephemeral) => {
  const name = `protected-${ephemeral}`;
  await create(name, { start: true, ephemeral, config: { 'security.protection.delete': 'true' } });
  expect((await slice.ask('DELETE', `/1.0/instances/${name}?x-force=true`)).error).toBe('Instance is protected');
  expect(await slice.ok('GET', `/1.0/instances/${name}`)).toMatchObject({ status: 'Running' });
});

test('an instance runs again if its deletion is refused after the kill', async () => {
  await create('kept', { start: true });
  jest.spyOn(slice.get(InstanceDeleteService), 'removeLocked').mockRejectedValueOnce(conflict('A file system is mounted in it'));
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/kept?x-force=true'))).toContain('is mounted in it');
  expect(await slice.ok('GET', '/1.0/instances/kept')).toMatchObject({ status: 'Running' });
});
