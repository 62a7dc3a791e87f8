import { existsSync, mkdirSync, readdirSync, readlinkSync, writeFileSync } from 'node:fs';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { type Answer, DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { MoveEnds, moveEnd } from '../ends/move-ends.js';

let slice: DaemonSlice;
beforeEach(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['one', 'two']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  await slice.ok('PATCH', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'one' } } });
  await slice.ok('POST', '/1.0/projects', { name: 'other' });
  await done(slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } }));
  await done(slice.ask('POST', '/1.0/instances/c1/snapshots', { name: 's0' }));
  writeFileSync(join(path('one', 'c1'), 'rootfs/told'), 'x');
});
afterEach(() => slice.dispose());

async function done(answer: Promise<Answer>): Promise<void> {
  expect(await slice.outcome(await answer)).toBe('');
}
const path = (pool: string, key: string): string => join(slice.dir, 'storage-pools', pool, 'containers', key);
const move = (body: object): Promise<Answer> => slice.ask('POST', '/1.0/instances/c1', { migration: true, ...body });
const show = (name: string, project = 'default'): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}?project=${project}`);
const volumes = (): string[] => ['one', 'two'].flatMap((pool) => readdirSync(join(slice.dir, 'storage-pools', pool, 'containers')));

describe('a move', () => {
  test('to another pool keeps the files, snapshots and identity of the instance', async () => {
    const before = await show('c1');
    await done(slice.ask('POST', '/1.0/instances/c1/backups', { name: 'b0', compression_algorithm: 'none' }));
    await done(move({ pool: 'two' }));
    const after = await show('c1');
    expect(after.config).toEqual(before.config);
    expect(after.devices['root']).toMatchObject({ pool: 'two', path: '/' });
    expect(volumes()).toEqual(['c1']);
    expect(readlinkSync(join(slice.dir, 'containers/c1'))).toBe(path('two', 'c1'));
    expect(existsSync(join(path('two', 'c1'), 'rootfs/told'))).toBe(true);
    expect(readdirSync(join(slice.dir, 'storage-pools/two/containers-snapshots/c1'))).toEqual(['s0']);
    expect(readdirSync(join(slice.dir, 'storage-pools/one/containers-snapshots'))).toEqual([]);
    expect(existsSync(join(slice.dir, 'backups/instances/c1/b0'))).toBe(true);
    const snapshot: { devices: Record<string, Record<string, string>> } = await slice.ok('GET', '/1.0/instances/c1/snapshots/s0');
    expect(snapshot.devices['root']).toMatchObject({ pool: 'two' });
    expect(slice.local.journal.list()).toEqual([]);
    // The instance still works.
    await done(slice.ask('PUT', '/1.0/instances/c1', { restore: 's0' }));
    await done(slice.ask('DELETE', '/1.0/instances/c1'));
    expect(volumes()).toEqual([]);
  });

  test('can change the project, name and profiles, and drop the snapshots', async () => {
    await slice.ok('POST', '/1.0/profiles?project=other', { name: 'p', devices: { root: { type: 'disk', path: '/', pool: 'two' } } });
    const body = { project: 'other', name: 'c2', Profiles: ['p'], Config: { 'user.a': 'b' }, instance_only: true };
    await done(move(body));
    const after = await show('c2', 'other');
    expect(after).toMatchObject({ profiles: ['p'], project: 'other' });
    expect(after.config['user.a']).toBe('b');
    expect(after.devices).toEqual({ root: { type: 'disk', path: '/', pool: 'one' } });
    expect(volumes()).toEqual(['other_c2']);
    expect(await slice.ok('GET', '/1.0/instances/c2/snapshots?project=other')).toEqual([]);
    expect(await slice.ask('GET', '/1.0/instances/c1')).toMatchObject({ status: 404 });
  });

  test('to a different project does not take the requests along that wait for it', async () => {
    await slice.ok('POST', '/1.0/profiles?project=other', { name: 'q', devices: { root: { type: 'disk', path: '/', pool: 'one' } } });
    const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'c1'));
    const begun = await slice
      .get(InstanceRuntime)
      .exclusive(id, 'update', async () => [
        await move({ project: 'other', Profiles: ['q'] }),
        await move({ pool: 'two' }),
        await slice.ask('POST', '/1.0/instances/c1/snapshots', { name: 'late' }),
      ]);
    const [first, second, snapshot] = await Promise.all(begun.map((answer) => slice.outcome(answer)));
    expect([first, second]).toEqual(['', expect.stringContaining('Instance not found')]);
    expect(snapshot).toContain('Instance not found');
    expect(volumes()).toEqual(['other_c1']);
  });

  test('is refused for the same pool, a name in use, a missing target or a running instance', async () => {
    await done(slice.ask('POST', '/1.0/instances', { name: 'c2', source: { type: 'none' } }));
    expect(await slice.outcome(await move({ pool: 'one' }))).toContain('Requested storage pool is the same as current pool');
    expect(await move({ pool: 'two', name: 'c2' })).toMatchObject({ status: 409 });
    expect(await slice.outcome(await move({ pool: 'three' }))).not.toBe('');
    expect(await slice.outcome(await move({ project: 'other', Profiles: ['missing'] }))).toContain('missing');
    expect(await slice.ask('POST', '/1.0/instances/c1?target=m1', { migration: true })).toMatchObject({ status: 400 });
    await done(slice.ask('PUT', '/1.0/instances/c1/state', { action: 'start' }));
    expect((await move({ pool: 'two' })).error).toContain('Instance must be stopped');
    expect(volumes()).toEqual(['c1', 'c2']);
    expect(slice.local.journal.list()).toEqual([]);
  });

  test('of a running VM with a TPM to a different pool is refused in its plan', async () => {
    Object.assign(slice.get(InstanceRuntime).driver('virtual-machine'), { sendLive: () => Promise.resolve() });
    const vm = { name: 'v1', type: 'virtual-machine', source: { type: 'none' }, devices: { vtpm: { type: 'tpm' } }, start: true };
    await done(slice.ask('POST', '/1.0/instances', vm));
    const post = { action: 'move', move: { name: 'v1', migration: true, pool: 'two', live: true } };
    expect(await slice.ask('POST', '/1.0/instances/v1/x-plan', post)).toMatchObject({
      status: 400,
      error: expect.stringContaining('it has the TPM "vtpm"'),
    });
  });

  test('that fails leaves the instance unchanged', async () => {
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    expect(await slice.outcome(await move({ pool: 'two' }))).toContain('disk full');
    expect(volumes()).toEqual(['c1']);
    expect(readlinkSync(join(slice.dir, 'containers/c1'))).toBe(path('one', 'c1'));
    expect((await show('c1')).devices).toEqual({});
    expect(slice.local.journal.list()).toEqual([]);
    await done(move({ pool: 'two' }));
  });

  test('of a VM whose new name a container has taken leaves the container, and nothing of the VM', async () => {
    const [ends, arrived] = [slice.get(MoveEnds), join(slice.dir, 'storage-pools/one/virtual-machines/c1')];
    const end = moveEnd('arrival', { pool: 'one', project: 'default', name: 'c1', type: 'virtual-machine' }, 'token');
    await ends.begin(end);
    mkdirSync(arrived);
    expect(await ends.conclude(end)).toBe(false);
    expect([existsSync(arrived), existsSync(join(path('one', 'c1'), 'rootfs/told'))]).toEqual([false, true]);
  });
});

test('a rebuild replaces the files of an instance, and changes nothing if it fails', async () => {
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c1/rebuild', { source: { type: 'none' } }))).toContain(
    'has snapshots',
  );
  await done(slice.ask('DELETE', '/1.0/instances/c1/snapshots/s0'));
  const before = await show('c1');
  slice.pools.failNext('createVolume', new Fault('internal', 'disk full'));
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c1/rebuild', { source: { type: 'none' } }))).toContain('disk full');
  expect(existsSync(join(path('one', 'c1'), 'rootfs/told'))).toBe(true);
  await done(slice.ask('POST', '/1.0/instances/c1/rebuild', { source: { type: 'none' } }));
  expect(existsSync(join(path('one', 'c1'), 'rootfs/told'))).toBe(false);
  const after = await show('c1');
  expect(after.config['volatile.uuid']).toBe(before.config['volatile.uuid']);
  expect(after.config['volatile.uuid.generation']).not.toBe(before.config['volatile.uuid.generation']);
  expect(volumes()).toEqual(['c1']);
  expect(readdirSync(join(slice.dir, 'containers'))).toEqual(['c1']);
  expect(slice.local.journal.list()).toEqual([]);
});

test('a push connects to its target while a move to a different pool is under way', async () => {
  await slice.becomeMember();
  const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'c1'));
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const held = slice.get(InstanceRuntime).exclusive(id, 'snapshot', () => released);
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const moving = await move({ pool: 'two' });
  const operation = `https://127.0.0.1:${(server.address() as AddressInfo).port}/1.0/operations/1`;
  try {
    expect(await slice.outcome(await move({ target: { operation, secrets: { control: 'a', fs: 'b' } } }))).toContain('Failed connecting');
  } finally {
    server.close();
    release();
  }
  await held;
  expect(await slice.outcome(moving)).toBe('');
});
