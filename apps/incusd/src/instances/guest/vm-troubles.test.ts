import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { mkdirSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceState } from '@incus/api/instances/instance-state.js';
import type { Warning } from '@incus/api/server/warning.js';
import { findInstance, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { GuestProblem } from '@incus/drivers/instance/guest-reports.js';
import type { GuestWatching } from '@incus/drivers/instance/capabilities/guest-watching.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';
import { GuestProblems } from './guest-problems.js';
import { InstanceAutostart } from '../startup/instance-autostart.js';
import { LostDisksService } from './lost-disks.service.js';
import type { DiskSpec } from '@incus/drivers/instance/spec/disk.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';

/** VMs whose storage is full, whose sizes cannot work, and whose guests give up disks. */

const MIB = 2 ** 20;
const ROOT = { type: 'disk', path: '/', pool: 'pool' };
const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const FULL: GuestProblem = { kind: 'no-space', isHalted: true, concerns: (device) => device === 'root' };

let slice: DaemonSlice;
let driver: FakeDriver & GuestWatching;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const watching: GuestWatching = {
    resumeHalted: async () => FULL,
    unreleasedMemory: async () => undefined,
    announceDiskSize: async () => true,
  };
  driver = Object.assign(slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('virtual-machine') as FakeDriver, watching);
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

async function result(answered: Promise<Answer>): Promise<string> {
  const answer = await answered;
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}
const create = (name: string, more: object = {}): Promise<string> =>
  result(slice.ask('POST', '/1.0/instances', { type: 'virtual-machine', source: { type: 'none' }, name, ...more }));
const launch = async (name: string, more: object = {}): Promise<void> => expect(await create(name, { start: true, ...more })).toBe('');
const patch = (name: string, body: object): Promise<string> => result(slice.ask('PATCH', `/1.0/instances/${name}`, body));
const ask = (name: string, action: string, force = false): Promise<Answer> =>
  slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force });
const shown = async (name: string): Promise<Instance> => (await slice.ok('GET', `/1.0/instances/${name}`)) as Instance;
const idOf = (name: string): number => slice.store.readNow((view) => findInstance(view, 'default', name))?.id ?? 0;
const rootFile = (name: string): string => join(slice.dir, 'storage-pools/pool/virtual-machines', name, 'root.img');
const sizes = async (name: string): Promise<unknown> => [
  (await shown(name)).expanded_devices?.['root']?.['size'],
  statSync(rootFile(name)).size / MIB,
];
const disksIn = (spec: InstanceSpec | undefined): readonly DiskSpec[] => (spec?.type === 'virtual-machine' ? spec.disks : []);
const disksOf = (name: string): string[] => disksIn(driver.specs.get(name)).map(({ device }) => device);
const untilWarning = (text: string, status: string): Promise<unknown> =>
  until(
    async () =>
      ((await slice.ok('GET', '/1.0/warnings?recursion=1')) as Warning[]).some(
        (one) => one.last_message.includes(text) && one.status === status,
      ),
    10_000,
    `a ${status} warning with ${text}`,
  );

function setProblem(name: string, problem: GuestProblem | undefined): void {
  slice.get(GuestProblems).follow(idOf(name), problem);
  driver.setFailing(name, problem !== undefined);
}

describe('a VM in a full pool', () => {
  test('names disk and pool, refuses a clean stop and a futile resume, and resolves its warning', async () => {
    await launch('full');
    setProblem('full', FULL);
    const cause = 'disk "root" in pool "pool" is full';
    expect(((await slice.ok('GET', '/1.0/instances/full/state')) as InstanceState).x_problem).toContain(cause);
    await untilWarning(cause, 'new');
    for (const action of ['stop', 'restart', 'unfreeze']) expect(await result(ask('full', action))).toContain(cause);
    setProblem('full', undefined);
    await untilWarning(cause, 'resolved');
    // The daemon was faster than the user.
    expect(await result(ask('full', 'unfreeze'))).toBe('');
  });

  test('ends a clean stop that is waiting', async () => {
    const asked = jest.spyOn(driver, 'requestShutdown').mockResolvedValue();
    const stopping = ask('full', 'stop');
    await until(() => asked.mock.calls.length === 1, 5_000, 'the shutdown to begin');
    setProblem('full', FULL);
    expect(await result(stopping)).toContain('cannot shut down');
  });

  test('does not delay the shutdown of the host', async () => {
    const asked = jest.spyOn(driver, 'requestShutdown');
    await slice.get(InstanceAutostart).stopAll();
    expect([(await shown('full')).status, asked.mock.calls.length]).toEqual(['Stopped', 0]);
  });
});

test('the restart of an ephemeral VM cannot be cancelled, because its shutdown would delete it', async () => {
  await launch('brief', { ephemeral: true });
  const answer = await ask('brief', 'restart');
  expect(answer.metadata).toMatchObject({ may_cancel: false });
  expect(await slice.outcome(answer)).toBe('');
});

test('a waiting stop can be cancelled, and a forced stop overtakes several restarts', async () => {
  await launch('deaf');
  const asked = jest.spyOn(driver, 'requestShutdown').mockResolvedValue();
  const stopping = await ask('deaf', 'stop');
  await until(() => asked.mock.calls.length === 1, 5_000, 'the shutdown to begin');
  await slice.ok('DELETE', `/1.0/operations/${(stopping.metadata as { id: string }).id}`);
  expect(await slice.outcome(stopping)).toContain('cancelled');
  expect((await shown('deaf')).status).toBe('Running');
  for (let count = 0; count < 2; count++) await ask('deaf', 'restart');
  expect(await result(ask('deaf', 'stop', true))).toBe('');
  expect((await shown('deaf')).status).toBe('Stopped');
});

describe('sizes', () => {
  test.each([
    [{ config: { 'limits.memory': '2048' } }, 'did you mean 2048MiB?'],
    [{ config: { 'limits.memory': '4' }, type: 'container' }, 'did you mean 4GiB?'],
    [{ config: { 'limits.memory': '2MB' } }, 'the minimum is 32MiB'],
    [{ config: { 'limits.memory': '-5%' } }, 'must not be negative'],
    [{ config: { 'limits.memory.hotplug': '8192' } }, 'did you mean 8192MiB?'],
    [{ config: { 'limits.memory': '2GiB', 'limits.memory.hotplug': '1GiB' } }, 'must be at least limits.memory'],
    [{ config: { 'limits.memory': '4GB', 'limits.memory.hugepages': 'true' } }, 'use 3816MiB'],
    [{ devices: { root: { ...ROOT, size: '10' } } }, 'did you mean 10GiB?'],
  ])('%j is refused', async (body, error) => expect(await create('small', body)).toContain(error));

  test('a profile and a block volume need a unit, and a stored value blocks no other change', async () => {
    expect((await slice.ask('POST', '/1.0/profiles', { name: 'p', config: { 'limits.memory': '512' } })).error).toContain('512MiB?');
    expect((await slice.ask('POST', VOLUMES, { name: 'b', content_type: 'block', config: { size: '20' } })).error).toContain('20GiB?');
    expect(await create('old')).toBe('');
    await slice.store.transaction(async (tx) => patchInstanceConfig(tx, idOf('old'), { 'limits.memory': '2048' }));
    expect(await patch('old', { config: { 'limits.cpu': '2' } })).toBe('');
  });

  test('a disk does not grow when QEMU cannot follow, or when another part of the change fails', async () => {
    await slice.ok('POST', '/1.0/profiles', { name: 'sized', devices: { root: { ...ROOT, size: '8MiB' } } });
    await slice.ok('POST', VOLUMES, { name: 'data', content_type: 'block', config: { size: '8MiB' } });
    await launch('grow', { profiles: ['sized'], devices: { data: { type: 'disk', pool: 'pool', source: 'data' } } });
    const larger = { devices: { root: { ...ROOT, size: '16MiB' } } };
    const announced = jest.spyOn(driver, 'announceDiskSize').mockResolvedValue(false);
    expect(await patch('grow', larger)).toContain('cannot grow while');
    expect((await slice.ask('PATCH', '/1.0/profiles/sized', larger)).error).toContain('cannot grow while');
    expect((await slice.ask('PATCH', `${VOLUMES}/data`, { config: { size: '16MiB' } })).error).toContain('cannot grow while');
    announced.mockResolvedValue(true);
    jest.spyOn(driver, 'update').mockRejectedValueOnce(new Error('no free port'));
    expect(await patch('grow', larger)).not.toBe('');
    expect(await sizes('grow')).toEqual(['8MiB', 8]);
    expect((await slice.ask('PATCH', '/1.0/profiles/sized', { devices: { root: { ...ROOT, size: '6MiB' } } })).error).toContain('shrunk');
  });

  test('a restored disk gets the size that is configured', async () => {
    expect(await result(ask('grow', 'stop', true))).toBe('');
    expect(await result(slice.ask('POST', '/1.0/instances/grow/snapshots', { name: 's' }))).toBe('');
    expect(await result(slice.ask('POST', `${VOLUMES}/data/snapshots`, { name: 's' }))).toBe('');
    await slice.ok('PATCH', '/1.0/profiles/sized', { devices: { root: { ...ROOT, size: '16MiB' } } });
    await slice.ok('PATCH', `${VOLUMES}/data`, { config: { size: '16MiB' } });
    expect(await result(slice.ask('PUT', '/1.0/instances/grow', { restore: 's' }))).toBe('');
    await slice.ok('PUT', `${VOLUMES}/data`, { restore: 's', config: { size: '16MiB' } });
    expect(await sizes('grow')).toEqual(['16MiB', 16]);
    expect(statSync(join(slice.dir, 'storage-pools/pool/custom/default_data/root.img')).size).toBe(16 * MIB);
  });

  test('a disk that an earlier version left larger than its size is recorded with the next change', async () => {
    await launch('ahead', { devices: { root: { ...ROOT, size: '8MiB' } } });
    truncateSync(rootFile('ahead'), 32 * MIB);
    expect(await patch('ahead', { config: { 'limits.cpu': '2' } })).toBe('');
    expect(await sizes('ahead')).toEqual(['32MiB', 32]);
  });
});

describe('disks of the host', () => {
  const file = (name: string, content: string): object => {
    writeFileSync(join(slice.dir, name), content, 'latin1');
    return { type: 'disk', source: join(slice.dir, name) };
  };

  test('an ejected CD-ROM of a profile is detached for this VM only, also across a restart', async () => {
    await slice.ok('POST', '/1.0/profiles', { name: 'setup', devices: { cd: file('SETUP.ISO', 'x') } });
    await launch('installer', { profiles: ['default', 'setup'], devices: { seed: { type: 'disk', source: 'cloud-init:config' } } });
    expect(disksIn(driver.specs.get('installer'))).toContainEqual(expect.objectContaining({ device: 'cd', kind: 'cdrom' }));
    jest.spyOn(driver, 'requestShutdown').mockImplementation(async ({ id, key }) => {
      for (const name of ['cd', 'seed']) slice.get(LostDisksService).follow(id, 'ejected', (device) => device === name);
      driver.end(key);
    });
    expect(await result(ask('installer', 'restart'))).toBe('');
    expect(disksOf('installer')).toEqual(['root', 'seed']);
    expect((await shown('installer')).devices['cd']).toMatchObject({ attached: 'false' });
    expect(await slice.ok('GET', '/1.0/profiles/setup')).not.toHaveProperty('devices.cd.attached');
  });

  test('a disk that the guest releases late is attached again, with a warning', async () => {
    await launch('late', { devices: { data: file('data.raw', 'x') } });
    const updated = jest.spyOn(driver, 'update');
    slice.get(LostDisksService).follow(idOf('late'), 'released', (device) => device === 'data');
    await untilWarning('released disk "data"', 'new');
    expect(updated.mock.calls.map(([, after]) => disksIn(after).length)).toEqual([1, 2]);
  });

  test('a qcow2 file is refused whatever its name, unless it is detached', async () => {
    const data = file('cloud.img', 'QFI\xfb\0\0\0\x03');
    expect(await create('wrapped', { devices: { data } })).toContain('incus storage volume import');
    await launch('wrapped', { devices: { data: { ...data, attached: 'false' } } });
    expect(disksOf('wrapped')).toEqual(['root']);
    expect(await patch('wrapped', { devices: { data } })).toContain('it is a qcow2 file');
  });

  test('a profile of a restricted project learns nothing about the files of the host', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'tenant', config: { restricted: 'true', 'features.profiles': 'true' } });
    const profile = '/1.0/profiles/default?project=tenant';
    await slice.ok('PUT', profile, { devices: { root: ROOT } });
    const vm = { name: 'guest', type: 'virtual-machine', source: { type: 'none' } };
    expect(await result(slice.ask('POST', '/1.0/instances?project=tenant', vm))).toBe('');
    const { error } = await slice.ask('PUT', profile, { devices: { root: ROOT, data: file('secret', 'QFI\xfb\0\0\0\x03') } });
    expect([error === '', error.includes('qcow2')]).toEqual([false, false]);
  });

  test.each([
    [{ attached: 'false' }, 'cannot be detached'],
    [{ wwn: '5000' }, 'Invalid value for a WWN'],
    [{ wwn: '0x5000', 'io.bus': 'nvme' }, 'only be set on virtio-scsi'],
  ])('a root disk with %j is refused', async (options, error) =>
    expect(await create('options', { devices: { root: { ...ROOT, ...options } } })).toContain(error),
  );
});

test("root of a tenant's VM does not write to a restricted path as root of the host", async () => {
  const source = join(slice.dir, 'shared');
  mkdirSync(source);
  const config = { restricted: 'true', 'restricted.devices.disk': 'allow', 'restricted.devices.disk.paths': source };
  await slice.ok('POST', '/1.0/projects', { name: 'confined', config });
  const devices = { root: ROOT, data: { type: 'disk', source, path: '/data' } };
  const post = { name: 'writer', type: 'virtual-machine', source: { type: 'none' }, devices, start: true };
  expect(await result(slice.ask('POST', '/1.0/instances?project=confined', post))).toBe('');
  expect(driver.specs.get('confined_writer')).toMatchObject({ mounts: [{ device: 'data', owners: [] }] });
});
