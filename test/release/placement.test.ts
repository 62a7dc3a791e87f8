/** Placement rules and maintenance, with three members on fake drivers. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';
import { silenceHost } from '../fixtures/fence.js';

jest.setTimeout(180_000);

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-placement-'));
let cluster: FakeCluster;
let apis: Api[];

const api = (member: number): Api => apis[member - 1] as Api;
const ours = (...args: readonly string[]): string => {
  const { stdout, stderr } = cluster.member(1).incus(args, { client: 'ours' });
  return stdout + stderr;
};
const instances = (): Promise<Instance[]> => api(1).get<Instance[]>('/1.0/instances?recursion=1');
const places = async (): Promise<Record<string, string>> => Object.fromEntries((await instances()).map((one) => [one.name, one.location]));
const statusOf = async (name: string): Promise<string> => (await api(1).get<ClusterMember>(`/1.0/cluster/members/${name}`)).status;

/** @returns The error; empty if it has succeeded. */
async function ask(member: number, method: string, path: string, body?: unknown): Promise<string> {
  const begun = await api(member).call(method, path, { body });
  if (begun.status !== 202) return begun.error;
  const ended = await api(member).call('GET', `/1.0/operations/${begun.operation}/wait`);
  return ended.error || (ended.metadata as { readonly err: string }).err;
}

const rule = (policy: string, enforcement = 'required', scope = 'member'): Record<string, string> => ({
  ...{ 'placement.label': policy, 'placement.policy': policy },
  ...{ 'placement.enforcement': enforcement, 'placement.scope': scope },
});
const launch = (name: string, config: object, target = '', through = 1, more: object = {}): Promise<string> =>
  ask(through, 'POST', `/1.0/instances?target=${target}`, { name, config, source: { type: 'image', alias: 'tiny' }, start: true, ...more });

beforeAll(async () => {
  cluster = await FakeCluster.start('placement', 3);
  apis = [1, 2, 3].map((index) => new Api(join(cluster.member(index).dir, 'unix.socket')));
  cluster.ok(1, 'storage', 'create', 'local', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
  cluster.importImage('tiny');
  for (const [member, domain] of Object.entries({ m1: 'left', m2: 'left', m3: 'right' }))
    cluster.ok(1, 'cluster', 'set', member, '--property', `failure_domain=${domain}`);
});
afterEach(async () => {
  const names = Object.keys(await places());
  if (names.length > 0) cluster.ok(1, 'delete', '--force', ...names);
});
afterAll(async () => {
  await cluster.dispose();
  rmSync(folder, { recursive: true, force: true });
});

test.each(['required', 'preferred'])('creations through all members at once are spread if that is %s', async (enforcement) => {
  const errors = await Promise.all([1, 2, 3].map((index) => launch(`w${index}`, rule('spread', enforcement), '', index)));
  expect([errors, Object.values(await places()).sort()]).toEqual([
    ['', '', ''],
    ['m1', 'm2', 'm3'],
  ]);
  const fourth = await launch('w4', rule('spread', enforcement));
  expect(fourth).toMatch(enforcement === 'required' ? /m1 has "w\d".*m2 has "w\d".*m3 has "w\d"/ : /^$/);
});

test('of two creations at once on members of one failure domain, one fails', async () => {
  const config = rule('spread', 'required', 'failure-domain');
  const errors = await Promise.all([1, 2].map((index) => launch(`w${index}`, config, `m${index}`, index)));
  expect(errors.sort()).toEqual(['', expect.stringMatching(/shares the failure domain "left" with "w\d".*The rule allows m3/)]);
});

test('a copy leaves the member of its source, and moves and imports are refused with the reason', async () => {
  await launch('w1', rule('spread'), 'm1');
  cluster.ok(1, 'copy', 'w1', 'w2');
  expect(await places()).toEqual({ w1: 'm1', w2: 'm2' });
  expect(cluster.refused(3, 'move', 'w2', '--target', 'm1')).toContain('which has "w1" (label "spread": spread, required)');
  cluster.ok(3, 'move', 'w2', '--target', '@default');
  cluster.ok(1, 'export', 'w1', join(folder, 'w1.tar.gz'));
  expect(cluster.refused(1, 'import', join(folder, 'w1.tar.gz'), 'w3')).toContain('The rule allows m2');
  expect(await places()).toEqual({ w1: 'm1', w2: 'm3' });
});

test('an evacuation moves instances together, and a restore leaves those whose place is taken', async () => {
  for (const name of ['app', 'db']) await launch(name, rule('together'), 'm3');
  await launch('w1', rule('spread'), 'm3');
  await launch('w2', rule('spread'), 'm2');
  expect(cluster.refused(1, 'move', 'app', '--target', 'm1', '--stateless')).toContain('does not have "db", which is on m3');
  expect(cluster.ok(1, 'query', '/1.0/x-plans/evacuation/m3')).toContain('m2 has \\"w2\\"');
  cluster.ok(1, 'cluster', 'evacuate', 'm3', '--force');
  expect(await places()).toEqual({ app: 'm1', db: 'm1', w1: 'm1', w2: 'm2' });
  expect(ours('cluster', 'restore', 'm3', '--force', '--action', 'all')).toContain('Invalid restore mode "all"');
  ours('cluster', 'restore', 'm3', '--force', '--action', 'skip');
  expect([await statusOf('m3'), await launch('w3', rule('spread'))]).toEqual(['Online', '']);
  expect(ours('cluster', 'restore', 'm3', '--force')).toContain('"w1" in project "default" was not moved back: m3 has "w3"');
  expect(await places()).toEqual({ app: 'm3', db: 'm3', w1: 'm1', w2: 'm2', w3: 'm3' });
});

test('a member is shown as evacuating and restoring while that lasts', async () => {
  await launch('c1', {}, 'm3');
  for (const [action, during] of Object.entries({ evacuate: 'Evacuating', restore: 'Restoring' })) {
    const done = ask(3, 'POST', '/1.0/cluster/members/m3/state', { action });
    await until(async () => (await statusOf('m3')) === during, 5_000, during, 1);
    expect(await done).toBe('');
  }
});

test('a preseed adds certificates and cluster groups, and the dump has them', () => {
  const { certificate } = selfSignedCertificate({ commonName: 'ci', usage: 'client' });
  const preseed = { certificates: [{ name: 'ci', type: 'client', certificate }], cluster_groups: [{ name: 'gpu', members: ['m2'] }] };
  const init = (flag: string, input = ''): string => cluster.member(1).ok(['admin', 'init', flag], { client: 'ours', input });
  init('--preseed', JSON.stringify(preseed));
  const dump = init('--dump');
  expect(dump).toMatch(/^certificates:\n- name: ci\n {2}type: client\n.*^cluster_groups:\n.*- m2\n[^-]*name: gpu/ms);
  expect(dump).not.toContain('type: server');
  cluster.ok(1, 'cluster', 'group', 'remove', 'm2', 'gpu');
  init('--preseed', dump.slice(dump.indexOf('certificates:')));
  expect(init('--dump')).toBe(dump);
});

test('with core.shutdown_action=evacuate a host shutdown moves the instances, and a restart of the daemon does not', async () => {
  await launch('c1', {}, 'm3');
  cluster.ok(1, 'config', 'set', 'core.shutdown_action=evacuate');
  await cluster.member(3).stop();
  await cluster.member(3).launch();
  expect(await places()).toEqual({ c1: 'm3' });
  cluster.ok(3, 'admin', 'shutdown');
  expect(await instances()).toMatchObject([{ location: 'm1', status: 'Running' }]);
  await until(() => !cluster.member(3).isRunning, 10_000, 'm3 to end');
  await cluster.member(3).launch();
  await until(async () => (await statusOf('m3')) === 'Evacuated', 10_000, 'm3 to be back');
  // The others believe its goodbye for a few seconds.
  const restore = (): boolean => cluster.member(1).incus(['cluster', 'restore', 'm3', '--force']).status === 0;
  await until(restore, 10_000, 'the restore');
  expect(await places()).toEqual({ c1: 'm3' });
});

test('healing keeps instances together, and away from the others of their label', async () => {
  const shared = mkdtempSync(join(folder, 'shared-'));
  for (const member of ['m1', 'm2', 'm3']) cluster.ok(1, 'storage', 'create', 'shared', 'dir', '--target', member, `source=${shared}`);
  cluster.ok(1, 'storage', 'create', 'shared', 'dir', 'dir.shared=true');
  const devices = { root: { type: 'disk', path: '/', pool: 'shared' } };
  cluster.ok(1, 'config', 'set', 'cluster.offline_threshold=6', 'cluster.healing_threshold=6');
  for (const name of ['app', 'db']) expect(await launch(name, rule('together'), 'm3', 1, { devices })).toBe('');
  await launch('w1', rule('spread'), 'm3', 1, { devices });
  await launch('w2', rule('spread'), 'm2');
  const leases = "SELECT 'count ' || COUNT(*) FROM nodes_leases";
  await until(() => cluster.ok(1, 'admin', 'sql', 'global', leases).includes('count 3'), 10_000, 'the leases');
  await cluster.member(3).crash();
  silenceHost(cluster.member(3).dir);
  await until(async () => !Object.values(await places()).includes('m3'), 30_000, 'the healing');
  await until(async () => (await instances()).every(({ status }) => status === 'Running'), 10_000, 'the starts');
  expect(await places()).toEqual({ app: 'm1', db: 'm1', w1: 'm1', w2: 'm2' });
  await cluster.member(3).launch();
});
