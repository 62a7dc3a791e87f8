import { mkdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { EventLifecycle } from '@incus/api/server/event.js';
import { connect } from '@incus/client/connect.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { freeClusterPort } from '../fixtures/free-port.js';
import { until } from '../fixtures/until.js';
import { Api } from '../harness/daemons/api-call.js';

/** Three members on fake drivers: what one is asked and another has to do, also while that is away or being emptied. */

let cluster: FakeCluster;

beforeAll(async () => {
  cluster = await FakeCluster.start('evacuation', 3);
  cluster.ok(1, 'storage', 'create', 'local', 'dir');
  cluster.ok(1, 'profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=local');
  cluster.importImage('tiny');
}, 600_000);

afterAll(() => cluster.dispose(), 60_000);

const query = (path: string, ...args: readonly string[]): unknown => JSON.parse(cluster.ok(2, 'query', ...args, path)) as unknown;
const statusOf = (name: string): string => /^status: (.*)$/m.exec(cluster.ok(2, 'cluster', 'show', name))?.[1] ?? '';

test('where an instance would go can be asked before it is created', () => {
  const post = { name: 'c1', source: { type: 'none' }, devices: {}, config: {} };
  const explained = query('/1.0/x-plans/placement', '--request', 'POST', '--data', JSON.stringify(post));
  const reason = 'has 0 instances, as many as m1, which comes first';
  expect(explained).toEqual({ member: 'm1', refused: { m2: reason, m3: reason } });
  cluster.ok(1, 'cluster', 'set', 'm1', 'scheduler.instance=manual');
  expect(query('/1.0/x-plans/placement', '--request', 'POST', '--data', JSON.stringify(post))).toEqual({
    member: 'm2',
    refused: { m1: 'takes only instances that are placed by hand', m3: 'has 0 instances, as many as m2, which comes first' },
  });
  cluster.ok(1, 'cluster', 'unset', 'm1', 'scheduler.instance');
});

test('another address for clients of another member is set, and its answer arrives', async () => {
  const port = await freeClusterPort();
  cluster.ok(1, 'config', 'set', `core.https_address=127.0.0.1:${port}`, '--target', 'm2');
  // Once more, where the new listener needs the port of the old one.
  cluster.ok(1, 'config', 'set', `core.https_address=:${port}`, '--target', 'm2');
  expect(cluster.ok(3, 'config', 'get', 'core.https_address', '--target', 'm2').trim()).toBe(`:${port}`);
});

describe('a member that is evacuated', () => {
  test('stops what is to stay, takes nothing, and starts it again when it is restored', () => {
    cluster.ok(1, 'launch', 'tiny', 'stays', '--quiet', '--target', 'm1', '-c', 'cluster.evacuate=stop');
    cluster.ok(1, 'init', 'tiny', 'idle', '--quiet', '--target', 'm1', '-c', 'cluster.evacuate=stop');
    cluster.ok(1, 'launch', 'tiny', 'forced', '--quiet', '--target', 'm1', '-c', 'cluster.evacuate=force-stop');
    cluster.ok(1, 'launch', 'tiny', 'taken', '--quiet', '--target', 'm1', '-c', 'cluster.evacuate=force-stop');
    cluster.ok(2, 'cluster', 'evacuate', 'm1', '--force', '--quiet');
    expect(statusOf('m1')).toBe('Evacuated');
    // Otherwise the next start of the daemon on m2 would start it.
    cluster.ok(2, 'move', 'taken', '--target', 'm2', '--quiet');
    expect(cluster.ok(2, 'config', 'get', 'taken', 'volatile.last_state.power').trim()).toBe('STOPPED');
    cluster.ok(2, 'delete', 'taken');
    expect(cluster.table(3, 'nsL')).toEqual(['forced,STOPPED,m1', 'idle,STOPPED,m1', 'stays,STOPPED,m1']);
    expect(cluster.refused(2, 'launch', 'tiny', 'new', '--target', 'm1')).toContain('Cluster member is evacuated');
    expect(cluster.refused(2, 'start', 'stays')).toContain('Cluster member is evacuated');
    expect(cluster.refused(2, 'cluster', 'evacuate', 'm1', '--force')).toContain('Cluster member is already evacuated');
    cluster.ok(3, 'cluster', 'restore', 'm1', '--force', '--quiet');
    expect(statusOf('m1')).toBe('Online');
    expect(cluster.table(3, 'nsL')).toEqual(['forced,RUNNING,m1', 'idle,STOPPED,m1', 'stays,RUNNING,m1']);
    expect(cluster.refused(2, 'cluster', 'restore', 'm1', '--force')).toContain('Cluster member is already restored');
    for (const name of ['stays', 'idle', 'forced']) cluster.ok(1, 'delete', '--force', name);
  }, 60_000);

  test('says what cannot be done before anything is', () => {
    cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', 'm1');
    expect(cluster.refused(2, 'cluster', 'evacuate', 'm1', '--force', '--action', 'stateful-stop')).toContain(
      'Not implemented: stateful stop',
    );
    expect(cluster.refused(2, 'cluster', 'evacuate', 'm1', '--force', '--action', 'elsewhere')).toContain('Invalid value "elsewhere"');
    cluster.ok(1, 'config', 'set', 'c1', 'cluster.evacuate=live-migrate');
    expect(cluster.refused(2, 'cluster', 'evacuate', 'm1', '--force')).toContain('without migration.stateful');
    expect(statusOf('m1')).toBe('Online');
    expect(cluster.table(3, 'nsL')).toEqual(['c1,RUNNING,m1']);
    cluster.ok(1, 'delete', '--force', 'c1');
  }, 60_000);

  test('gets its instances back after renames and the restore of a snapshot, and names those that it cannot', () => {
    cluster.ok(1, 'cluster', 'group', 'create', 'fast');
    for (const member of ['m2', 'm3']) cluster.ok(1, 'cluster', 'group', 'add', member, 'fast');
    cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', '@fast');
    cluster.ok(1, 'snapshot', 'create', 'c1', 'at-home');
    cluster.ok(1, 'cluster', 'group', 'rename', 'fast', 'faster');
    // Left by a rename in an older version.
    cluster.ok(1, 'init', 'tiny', 'c2', '--quiet', '--target', 'm1', '-c', 'volatile.evacuate.origin=former');
    cluster.ok(1, 'cluster', 'evacuate', 'm2', '--force', '--quiet');
    expect(cluster.table(1, 'nsL')).toEqual(['c1,RUNNING,m3', 'c2,STOPPED,m1']);
    cluster.ok(1, 'cluster', 'rename', 'm2', 'rack2');
    cluster.ok(1, 'snapshot', 'restore', 'c1', 'at-home');
    expect(cluster.ok(1, 'config', 'get', 'c1', 'volatile.cluster.group').trim()).toBe('faster');
    const restored = cluster.member(1).incus(['cluster', 'restore', 'rack2', '--force', '--quiet'], { client: 'ours' });
    expect(restored).toMatchObject({ status: 0, stderr: expect.stringMatching(/^Instance "c2" .* was not moved back: .*"former"/m) });
    expect(cluster.table(1, 'nsL')).toEqual(['c1,RUNNING,rack2', 'c2,STOPPED,m1']);
    cluster.ok(1, 'config', 'set', 'c2', 'volatile.evacuate.origin=rack2');
    cluster.ok(1, 'cluster', 'restore', 'rack2', '--force', '--quiet');
    expect(cluster.table(1, 'nsL')).toEqual(['c1,RUNNING,rack2', 'c2,STOPPED,rack2']);
    cluster.ok(1, 'delete', '--force', 'c1', 'c2');
    cluster.ok(1, 'cluster', 'rename', 'rack2', 'm2');
  }, 60_000);

  test('stays empty over a restart', async () => {
    cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', 'm3', '-c', 'cluster.evacuate=stop');
    cluster.ok(1, 'cluster', 'evacuate', 'm3', '--force', '--quiet');
    await cluster.member(3).crash();
    await cluster.member(3).launch();
    expect(cluster.table(1, 'nsL')).toEqual(['c1,STOPPED,m3']);
    cluster.ok(1, 'cluster', 'restore', 'm3', '--force', '--quiet');
    await until(() => cluster.table(1, 'nsL')[0] === 'c1,RUNNING,m3', 10_000, 'what was stopped to run again');
    cluster.ok(1, 'cluster', 'evacuate', 'm3', '--force', '--quiet');
    const skip = JSON.stringify({ action: 'restore', mode: 'skip' });
    cluster.ok(1, 'query', '--wait', '-X', 'POST', '/1.0/cluster/members/m3/state', '-d', skip);
    expect(cluster.ok(1, 'config', 'get', 'c1', 'volatile.last_state.power').trim()).toBe('STOPPED');
    cluster.ok(1, 'delete', '--force', 'c1');
  }, 60_000);
});

describe('an instance that runs', () => {
  test('moves without its state: it is stopped, and runs again there, or where it was when that fails', () => {
    cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', 'm1');
    cluster.ok(3, 'move', 'c1', '--target', 'm2', '--stateless');
    expect(cluster.table(3, 'nsL')).toEqual(['c1,RUNNING,m2']);
    const inTheWay = join(cluster.member(1).dir, 'storage-pools/local/containers/c1');
    mkdirSync(inTheWay);
    expect(cluster.refused(3, 'move', 'c1', '--target', 'm1', '--stateless')).toContain('already exists in the target pool');
    rmdirSync(inTheWay);
    expect(cluster.table(3, 'nsL')).toEqual(['c1,RUNNING,m2']);
    // This directory exists only while the instance is on m2, and without it there is no start.
    const source = join(cluster.member(2).dir, 'storage-pools/local/containers/c1');
    cluster.ok(2, 'config', 'device', 'add', 'c1', 'data', 'disk', `source=${source}`, 'path=/data');
    expect(cluster.refused(3, 'move', 'c1', '--target', 'm1', '--stateless')).toContain('does not start on cluster member "m1"');
    expect(cluster.table(3, 'nsL')).toEqual(['c1,RUNNING,m2']);
    cluster.ok(1, 'delete', '--force', 'c1');
  }, 60_000);
});

test('what happens on one member is heard on all, also what is not in the database', async () => {
  cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', 'm2');
  const stop = new AbortController();
  const listen = async (index: number): Promise<string[]> => {
    const heard: string[] = [];
    const incus = await connect({ socket: join(cluster.member(index).dir, 'unix.socket') });
    const follow = async (onConnect: () => void): Promise<void> => {
      for await (const { metadata, location, revision } of incus.events({ types: ['lifecycle'], signal: stop.signal, onConnect }))
        heard.push(`${(metadata as EventLifecycle).action} ${location} ${revision === undefined ? 'live' : 'kept'}`);
    };
    await new Promise<void>((resolve, reject) => void follow(resolve).catch(reject));
    return heard;
  };
  const all = await Promise.all([1, 2, 3].map(listen));
  cluster.ok(3, 'exec', 'c1', '--', 'true');
  cluster.ok(3, 'config', 'set', 'c1', 'user.a=1');
  await until(() => all.every((heard) => heard.length >= 2), 10_000, 'both events on every member');
  for (const heard of all) expect(heard.toSorted()).toEqual(['instance-exec m2 live', 'instance-updated m2 kept']);
  stop.abort();
  cluster.ok(1, 'delete', '--force', 'c1');
}, 60_000);

describe('a member that stands still', () => {
  test('keeps nobody waiting, whatever it was asked and whenever', async () => {
    cluster.ok(1, 'launch', 'tiny', 'c1', '--quiet', '--target', 'm3');
    const api = new Api(join(cluster.member(1).dir, 'unix.socket'));
    const ask = async (method: string, path: string, body?: unknown): Promise<number> => (await api.call(method, path, { body })).status;
    const sleep = { command: ['sleep', '600'], 'wait-for-websocket': false };
    const { operation } = await api.call('POST', '/1.0/instances/c1/exec', { body: sleep });
    const session = cluster.member(1).incusInBackground(['exec', 'c1', '--', 'sleep', '600']);
    await until(
      async () => (await api.get<{ running?: string[] }>('/1.0/operations')).running?.length === 2,
      10_000,
      'both commands to run',
    );
    const waiting = ask('GET', `/1.0/operations/${operation}/wait`);
    process.kill(cluster.member(3).pid, 'SIGSTOP');
    try {
      const asked = [waiting, ask('GET', '/1.0/instances/c1/state'), ask('GET', '/1.0/resources?target=m3')];
      expect(await Promise.all(asked)).toEqual([503, 503, 503]);
      expect(await session).not.toBe(0);
      // Nothing of it has reached the member: it may be tried again.
      expect(await ask('PATCH', '/1.0/instances/c1', { description: 'x' })).toBe(503);
      expect(await ask('GET', '/1.0/instances?recursion=2')).toBe(200);
    } finally {
      process.kill(cluster.member(3).pid, 'SIGCONT');
      api.close();
    }
    await until(() => cluster.table(1, 'nsL')[0] === 'c1,RUNNING,m3', 20_000, 'the member to be back');
    cluster.ok(1, 'delete', '--force', 'c1');
  }, 90_000);
});
