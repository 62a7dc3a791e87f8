import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { type Answer, DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/profiles', { name: 'nics' });
  for (const name of ['stopped', 'running'])
    await done(slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, profiles: ['default', 'nics'] }));
  await start('running');
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const start = (name: string): Promise<void> => done(slice.ask('PUT', `/1.0/instances/${name}/state`, { action: 'start' }));
const configOf = async (name: string): Promise<Instance['config']> =>
  ((await slice.ok('GET', `/1.0/instances/${name}`)) as Instance).config;
const P2P = { type: 'nic', nictype: 'p2p' };
const MAC = /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/;
const HOST_NAME = /^veth[0-9a-f]{8}$/;

test('a NIC that is added to a profile gets a MAC address, and a host name if the instance runs', async () => {
  await slice.ok('PATCH', '/1.0/profiles/nics', { devices: { late: P2P } });
  const [stopped, running] = [await configOf('stopped'), await configOf('running')];
  expect(stopped['volatile.late.hwaddr']).toMatch(MAC);
  expect(stopped['volatile.late.host_name']).toBeUndefined();
  expect(running['volatile.late.hwaddr']).toMatch(MAC);
  expect(running['volatile.late.host_name']).toMatch(HOST_NAME);
  await start('stopped');
  const started = await configOf('stopped');
  expect(started['volatile.late.hwaddr']).toBe(stopped['volatile.late.hwaddr']);
  expect(started['volatile.late.host_name']).toMatch(HOST_NAME);
});

test('a hotplugged NIC gets a host name, and existing NICs keep theirs', async () => {
  await slice.ok('PATCH', '/1.0/instances/running', { devices: { own: P2P } });
  const first = await configOf('running');
  expect(first['volatile.own.host_name']).toMatch(HOST_NAME);
  await slice.ok('PATCH', '/1.0/instances/running', { devices: { second: P2P } });
  const after = await configOf('running');
  expect(after['volatile.own.host_name']).toBe(first['volatile.own.host_name']);
  expect(after['volatile.second.host_name']).not.toBe(first['volatile.own.host_name']);
});

test('instance lists show the local devices of each instance', async () => {
  const list = (await slice.ok('GET', '/1.0/instances?recursion=1')) as Instance[];
  expect(list.map(({ name, devices }) => [name, Object.keys(devices)])).toEqual([
    ['running', ['own', 'second']],
    ['stopped', []],
  ]);
});

test.each([
  ['host_name', 'x y'],
  ['host_name', '../net/eth0'],
  ['name', 'a b'],
  ['hwaddr', 'aa:bb:cc:dd:ee:ff netns 1'],
])('a volatile %s of "%s" reaches no other program', async (key, value) => {
  await slice.ok('PATCH', '/1.0/instances/running', { devices: { own: P2P } });
  const answer = await slice.ask('PATCH', '/1.0/instances/running', { config: { [`volatile.own.${key}`]: value } });
  expect(answer.status).toBe(400);
  expect((await configOf('running'))[`volatile.own.${key}`]).not.toBe(value);
});
