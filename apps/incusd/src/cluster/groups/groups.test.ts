import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ClusterGroup } from '@incus/api/cluster/cluster.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const GROUP = '/1.0/cluster/groups/fast';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.becomeMember();
  await slice.ok('POST', '/1.0/cluster/groups', { name: 'fast', config: { 'user.rack': '1' } });
});
afterAll(() => slice.dispose());

const config = async (): Promise<unknown> => ((await slice.ok('GET', GROUP)) as ClusterGroup).config;

test('free keys are kept, merged by PATCH, and left alone by clients that do not know them', async () => {
  await slice.ok('PATCH', GROUP, { config: { 'user.disk': 'ssd' } });
  expect(await config()).toEqual({ 'user.disk': 'ssd', 'user.rack': '1' });
  // As clients of 6.0 write a group.
  await slice.ok('PUT', GROUP, { description: 'd', members: ['none'] });
  expect(await slice.ok('GET', GROUP)).toEqual({
    name: 'fast',
    description: 'd',
    members: ['none'],
    config: { 'user.disk': 'ssd', 'user.rack': '1' },
    used_by: [],
  });
  await slice.ok('PUT', GROUP, { members: ['none'], config: {} });
  expect(await config()).toEqual({});
});

test('other keys are refused', async () => {
  const set = async (key: string): Promise<unknown[]> => {
    const { status, error } = await slice.ask('PATCH', GROUP, { config: { [key]: 'x' } });
    return [status, error];
  };
  expect(await set('rack')).toEqual([400, 'Invalid cluster group configuration key "rack"']);
  expect(await set('instances.vm.cpu.z80.baseline')).toEqual([
    400,
    'Invalid cluster group configuration key "instances.vm.cpu.z80.baseline"',
  ]);
});

test('a CPU model is stored if it is well formed, and auto needs kvm64', async () => {
  const set = async (baseline: string, flags: string): Promise<string> =>
    (await slice.ask('PATCH', GROUP, { config: { 'instances.vm.cpu.x86_64.baseline': baseline, 'instances.vm.cpu.x86_64.flags': flags } }))
      .error;
  expect(await set('EPYC-v2', 'avx2, -svm,phys-bits=42')).toBe('');
  expect(await set('-kernel', '')).toContain('expected the name of a CPU model');
  for (const flags of ['avx,,aes', 'auto,avx', 'a b']) expect(await set('kvm64', flags)).toContain('a list of CPU flags');
  expect(await set('host', 'auto')).toContain('only supported on "x86_64" with the "kvm64" baseline');
  expect(await config()).toEqual({
    'instances.vm.cpu.x86_64.baseline': 'EPYC-v2',
    'instances.vm.cpu.x86_64.flags': 'avx2, -svm,phys-bits=42',
  });
});

test('a group lists the instances placed in it and the projects restricted to it', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'team', config: { restricted: 'true', 'restricted.cluster.groups': 'fast' } });
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  const placed = { name: 'c1', source: { type: 'none' }, devices, config: { 'volatile.cluster.group': 'fast' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances?target=none', placed))).toBe('');
  expect(((await slice.ok('GET', GROUP)) as ClusterGroup).used_by).toEqual(['/1.0/instances/c1', '/1.0/projects/team']);
  await slice.listen();
  const client = await slice.client('team');
  const certificate = client.certificate.certificate.replace(/-----.*?-----|\n/g, '');
  await slice.ok('POST', '/1.0/certificates', { name: 'team', type: 'client', certificate, restricted: true, projects: ['team'] });
  const lists = (await slice.askTls(client, 'GET', '/1.0/cluster/groups?recursion=1')).metadata as ClusterGroup[];
  expect(lists.find(({ name }) => name === 'fast')?.used_by).toEqual(['/1.0/projects/team']);
  expect((await slice.askTls(client, 'GET', GROUP)).metadata).toMatchObject({ used_by: ['/1.0/projects/team'] });
});

test('an instance that is created in a group records that group', async () => {
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  const post = { name: 'c2', source: { type: 'none' }, devices, config: { 'user.a': 'b' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances?target=@fast', post))).toBe('');
  expect((await slice.ok('GET', '/1.0/instances/c2')) as Instance).toMatchObject({
    config: { 'user.a': 'b', 'volatile.cluster.group': 'fast' },
  });
});
