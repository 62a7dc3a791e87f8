import { appendFileSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { EndedOperation } from '@incus/api/server/operation.js';
import { Fault } from '@incus/base/fault.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { ForkWriter } from './fork-writer.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
const MACHINE_ID = `${'a'.repeat(32)}\n`;

let slice: DaemonSlice;

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const create = (name: string, more: object = {}, query = ''): Promise<void> =>
  done(slice.ask('POST', `/1.0/instances${query}`, { name, source: { type: 'none' }, ...more }));
const fork = (parent: string, post: object): Promise<Answer> => slice.ask('POST', `/1.0/instances/${parent}/x-forks`, post);
const instance = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const disk = (source: string, more: object = {}): object => ({ type: 'disk', pool: 'pool', source, path: `/${source}`, ...more });
const inRoot = (name: string, path: string): string => join(slice.dir, 'containers', name, 'rootfs', path);
const inVolume = (name: string): string => join(slice.dir, `storage-pools/pool/custom/default_${name}/file`);
const read = (path: string): string => readFileSync(path, 'utf8');

function write(path: string, text: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

async function warningOf(asked: Promise<Answer>): Promise<string> {
  await done(asked);
  const history = await slice.ok<EndedOperation[]>('GET', '/1.0/x-operations');
  const warning = history.find(({ description }) => description === 'Forking instance')?.metadata?.['x_warning'];
  return `${JSON.stringify((await asked).headers)} ${String(warning)}`;
}

async function everything(): Promise<unknown> {
  const directories = ['containers', 'custom'].map((kind) => readdirSync(join(slice.dir, 'storage-pools/pool', kind)));
  return [await slice.ok('GET', '/1.0/instances'), await slice.ok('GET', VOLUMES), directories];
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  for (const name of ['data', 'tools', 'cache']) await slice.ok('POST', VOLUMES, { name, config: { 'snapshots.schedule': '@yearly' } });
  const devices = { data: disk('data'), part: disk('data/part', { readonly: 'true' }), tools: disk('tools', { readonly: 'true' }) };
  mkdirSync(join(dirname(inVolume('data')), 'part'));
  await create('base', { devices, start: true });
  await create('neighbour', { devices: { data: disk('data') }, start: true });
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

test('all forks have the files of one instant, for which the writers are frozen once', async () => {
  const fill = (text: string): void => [inRoot('base', 'file'), inVolume('data')].forEach((path) => write(path, text));
  fill('then');
  const freeze = jest.spyOn(slice.get(InstanceRuntime).driver('container'), 'freeze');
  const writer = slice.get(ForkWriter);
  const original = writer.write.bind(writer);
  jest.spyOn(writer, 'write').mockImplementation((...args) => original(...args).then(() => fill('later')));
  await done(fork('base', { names: ['a', 'b', 'c'], start: true }));
  for (const name of ['a', 'b', 'c']) {
    expect([read(inRoot(name, 'file')), read(inVolume(`${name}-data`))]).toEqual(['then', 'then']);
    expect(await instance(name)).toMatchObject({
      status: 'Running',
      devices: { data: { source: `${name}-data`, dependent: 'true' }, part: { source: `${name}-data/part` }, tools: { source: 'tools' } },
    });
  }
  expect(freeze.mock.calls.map(([{ key }]) => key)).toEqual(['base', 'neighbour']);
  await done(slice.ask('DELETE', '/1.0/instances/a?x-force=true'));
  expect(await slice.ok('GET', VOLUMES)).not.toContain(`${VOLUMES}/a-data`);
});

test('the holes of a file take no space in a fork', async () => {
  await create('sparse');
  const [original, copy] = [inRoot('sparse', 'disk'), inRoot('thin', 'disk')];
  write(original, 'first');
  truncateSync(original, 4 << 20);
  appendFileSync(original, 'middle');
  truncateSync(original, 8 << 20);
  await done(fork('sparse', { names: ['thin'] }));
  expect(readFileSync(copy).equals(readFileSync(original))).toBe(true);
  expect(statSync(copy).blocks).toBeLessThanOrEqual(statSync(original).blocks);
});

test("a fork cannot take over its parent's dependent volume", async () => {
  await slice.ok('POST', VOLUMES, { name: 'owned' });
  const devices = { owned: disk('owned', { dependent: 'true' }) };
  await create('owner', { devices });
  const before = await everything();
  expect((await fork('owner', { devices })).error).toMatch(/depend/i);
  expect(await everything()).toEqual(before);
});

test('two writers of one volume can be forked at once', async () => {
  await Promise.all([done(fork('neighbour', { count: 2 })), done(fork('base', { count: 2 }))]);
});

test('a fork has no identity of its parent, also not through a profile', async () => {
  const port = (number: number, bind = 'host'): object => ({
    type: 'proxy',
    bind,
    listen: `tcp:127.0.0.1:${number}`,
    connect: 'tcp:127.0.0.1:80',
  });
  const config = { 'security.protection.delete': 'true', 'backups.schedule': '@yearly' };
  await slice.ok('POST', '/1.0/profiles', { name: 'site', config, devices: { web: port(18080), cache: disk('cache') } });
  await create('site', {
    profiles: ['default', 'site'],
    config: {
      'user.apply.set': 'mark',
      'snapshots.schedule': '@yearly',
      'user.note': 'kept',
      'user.gone': '1',
      'ingress.routes': 'site.localhost',
    },
    devices: { admin: port(18081), out: port(18082, 'instance'), eth0: { type: 'nic', nictype: 'p2p', hwaddr: '02:00:00:00:00:01' } },
  });
  await done(fork('site', { names: ['trial'], config: { 'user.gone': '' } }));
  const trial = await instance('trial');
  expect(trial.devices).toEqual({
    web: { type: 'none' },
    out: port(18082, 'instance'),
    eth0: { type: 'nic', nictype: 'p2p' },
    cache: disk('cache', { source: 'trial-cache', dependent: 'true' }),
  });
  const keys = Object.fromEntries(Object.entries(trial.config).filter(([key]) => !key.startsWith('volatile.')));
  expect(keys).toEqual({ 'user.note': 'kept', 'security.protection.delete': 'false', 'backups.schedule': '@never' });
  await done(slice.ask('DELETE', '/1.0/instances/trial'));
});

test('each fork gets its own machine ID and host name, and no DHCP lease', async () => {
  await create('debian');
  for (const path of ['etc/machine-id', 'var/lib/dbus/machine-id']) write(inRoot('debian', path), MACHINE_ID);
  write(inRoot('debian', 'etc/hostname'), 'debian\n');
  write(inRoot('debian', 'etc/hosts'), '127.0.1.1\tdebian\n10.0.0.1 debian\n');
  for (const name of ['dhclient.eth0.leases', 'dhcpd.leases']) write(inRoot('debian', `var/lib/dhcp/${name}`), 'lease');
  await done(fork('debian', { names: ['one', 'two'] }));
  for (const name of ['one', 'two']) {
    const id = `${(await instance(name)).config['volatile.uuid']?.replaceAll('-', '')}\n`;
    const files = ['etc/machine-id', 'var/lib/dbus/machine-id', 'etc/hostname', 'etc/hosts'].map((path) => read(inRoot(name, path)));
    expect(files).toEqual([id, id, `${name}\n`, `127.0.1.1\t${name}\n10.0.0.1 debian\n`]);
    expect(readdirSync(inRoot(name, 'var/lib/dhcp'))).toEqual(['dhcpd.leases']);
  }
  expect(read(inRoot('debian', 'etc/machine-id'))).toBe(MACHINE_ID);
});

test('links in the guest are resolved in its own tree', async () => {
  const outside = join(slice.dir, 'outside');
  write(join(outside, 'duid'), MACHINE_ID);
  await create('linked');
  const links = { 'etc/machine-id': join(outside, 'duid'), 'var/lib/dhcpcd': outside, 'etc/hostname': 'hostname' };
  for (const [path, target] of Object.entries(links)) {
    mkdirSync(dirname(inRoot('linked', path)), { recursive: true });
    symlinkSync(target, inRoot('linked', path));
  }
  await done(fork('linked', {}));
  expect(read(join(outside, 'duid'))).toBe(MACHINE_ID);
});

test.each([{ ephemeral: true }, { config: { 'security.protection.delete': 'true' } }])(
  'a failed start removes all forks: %j',
  async (post) => {
    const before = await everything();
    jest.spyOn(slice.get(InstanceRuntime).driver('container'), 'start').mockRejectedValueOnce(new Fault('internal', 'no memory'));
    expect(await slice.outcome(await fork('base', { count: 3, start: true, ...post }))).toMatch(
      /^Failed to start fork "base-\w+": .*no memory/,
    );
    expect(await everything()).toEqual(before);
  },
);

test.each([
  [{ count: 101 }, '1 to 100'],
  [{ names: ['x', 'x'] }, 'a different name'],
  [{ names: ['x', 'neighbour'] }, 'already exists'],
  [{ names: ['../x'] }, 'reserved for snapshots'],
  [{ config: { 'volatile.eth0.hwaddr': '02:00:00:00:00:01' } }, 'its own volatile keys'],
])('%j is refused before anything is copied', async (post, error) => {
  expect((await fork('base', post)).error).toContain(error);
});

test("a tenant's forks keep the limits and restrictions of the project", async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'team', config: { restricted: 'true', 'limits.instances': '3' } });
  await create('own', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } }, '?project=team');
  const tenant = await RoleHolder.trusted(slice, 'tenant', { restricted: true, projects: ['team'] });
  await slice.listen();
  const url = '/1.0/instances/own/x-forks?project=team';
  expect((await tenant.ask('POST', url, { count: 3 })).error).toMatch(/maximum number of instances/);
  expect(await tenant.errorOf('POST', url, { config: { 'security.privileged': 'true' } })).toMatch(/privileged/i);
  expect(await tenant.errorOf('POST', url, { count: 2 })).toBe('');
});

test('the fork of a VM first boots without a network to get its machine ID, also if it is ephemeral', async () => {
  await create('vm', { type: 'virtual-machine', start: true, devices: { eth0: { type: 'nic', nictype: 'p2p' } } });
  const driver = slice.get(InstanceRuntime).driver('virtual-machine');
  const original = driver.exec.bind(driver);
  const exec = jest
    .spyOn(driver, 'exec')
    .mockImplementation((spec, handle, request) => original(spec, handle, { ...request, command: ['true'] }));
  const start = jest.spyOn(driver, 'start');
  expect(await warningOf(fork('vm', { names: ['twin'], start: true, ephemeral: true }))).not.toContain('Could not');
  const boots = start.mock.calls.map(([{ nics, config }]) => [nics[0]?.isDisconnected, config['volatile.apply_template']]);
  expect(boots).toEqual([
    [true, 'identity'],
    [undefined, 'copy'],
  ]);
  const commands = exec.mock.calls.map(([{ name }, , { command }]) => [name, ...command]);
  expect(commands[0]).toEqual(['vm', 'sync']);
  expect(commands.at(-1)).toContain((await instance('twin')).config['volatile.uuid']?.replaceAll('-', ''));
  expect(await slice.ask('GET', '/1.0/instances/vm/x-commands')).toMatchObject({ status: 501 });
});

test('the fork of a VM has no network if it restarts before it has its machine ID', async () => {
  await create('restless', { type: 'virtual-machine', start: true, devices: { eth0: { type: 'nic', nictype: 'p2p' } } });
  const driver = slice.get(InstanceRuntime).driver('virtual-machine');
  const original = driver.exec.bind(driver);
  const start = jest.spyOn(driver, 'start');
  jest.spyOn(driver, 'exec').mockImplementation(async (spec, handle, request) => {
    if (start.mock.calls.length !== 1) return original(spec, handle, { ...request, command: ['true'] });
    await done(slice.ask('PUT', '/1.0/instances/again/state', { action: 'restart', force: true }));
    throw new Fault('unavailable', 'No agent');
  });
  await done(fork('restless', { names: ['again'], start: true }));
  expect(start.mock.calls.map(([{ nics }]) => nics[0]?.isDisconnected)).toEqual([true, true, undefined]);
  expect((await instance('again')).config['volatile.apply_template']).toBeUndefined();
});

test('a warning names the forks of a VM that keep its machine ID', async () => {
  await create('plain', { type: 'virtual-machine', start: true });
  const driver = slice.get(InstanceRuntime).driver('virtual-machine');
  const original = driver.exec.bind(driver);
  const exec = jest
    .spyOn(driver, 'exec')
    .mockImplementation((spec, handle, request) => original(spec, handle, { ...request, command: ['false'] }));
  expect(await warningOf(fork('plain', { names: ['failing'] }))).toMatch(/machine ID of "failing".*status 1/);
  expect((await instance('failing')).status).toBe('Stopped');
  exec.mockRejectedValue(new Fault('unavailable', 'No agent'));
  expect(await warningOf(fork('plain', { names: ['mute'] }))).toMatch(/latest writes.*machine ID of "mute".*No agent/);
});

test('a copy in a shared pool is deleted with its fork, unless it has a different user or has lost its mark', async () => {
  const source = join(slice.dir, 'common');
  const volumes = '/1.0/storage-pools/common/volumes/custom';
  const onCommon = (name: string): object => disk(name, { pool: 'common' });
  mkdirSync(source);
  await slice.ok('POST', '/1.0/storage-pools', { name: 'common', driver: 'dir', config: { source, 'dir.shared': 'true' } });
  await slice.ok('POST', volumes, { name: 'work' });
  await create('mixed', { devices: { a: onCommon('work'), b: disk('cache'), c: { ...onCommon('work'), path: '/again' } } });
  const names = ['gone', 'lent', 'unmarked'];
  await done(fork('mixed', { names }));
  await create('borrower', { devices: { a: onCommon('lent-a') } });
  await slice.ok('PUT', `${volumes}/unmarked-a`, { config: {} });
  await done(slice.ask('POST', volumes, { name: 'saved', source: { type: 'copy', pool: 'common', name: 'gone-a' } }));
  await slice.ok('PATCH', '/1.0/instances/gone', { devices: { saved: onCommon('saved') } });
  const sent = await slice.ask('POST', '/1.0/instances/gone', { migration: true });
  expect(sent.error).toMatch(/common\/gone-a.*a move would delete them/);
  for (const name of [...names, 'borrower', 'mixed']) await done(slice.ask('DELETE', `/1.0/instances/${name}`));
  expect(await slice.ok('GET', volumes)).toEqual(['lent-a', 'saved', 'unmarked-a', 'work'].map((name) => `${volumes}/${name}`));
});

test("a fork keeps the egress list, and gets a deadline within its project's maximum", async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'short', config: { 'features.profiles': 'false', 'lifetime.max': '1h' } });
  await create('job', { config: { 'egress.allow': 'git.example.com' } }, '?project=short');
  const url = '/1.0/instances/job/x-forks?project=short';
  expect((await slice.ask('POST', url, { config: { 'lifetime.duration': 'never' } })).error).toContain('lifetime.max');
  await done(slice.ask('POST', url, { names: ['child'] }));
  const { config } = await instance('child?project=short');
  expect(config).toMatchObject({ 'egress.allow': 'git.example.com', 'volatile.lifetime.deadline': expect.any(String) });
});
