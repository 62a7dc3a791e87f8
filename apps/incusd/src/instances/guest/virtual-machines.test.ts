import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Instance } from '@incus/api/instances/instance.js';
import type { Warning } from '@incus/api/server/warning.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { FakeHardware } from '../../../../../test/fixtures/hardware.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';
import { Patches } from '../../storage/pools/patches.js';

const GiB = 1024 ** 3;
const MACHINE = { type: 'virtual-machine', source: { type: 'none' } };

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

async function result(answered: Promise<Answer>): Promise<string> {
  const answer = await answered;
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const create = (name: string, more: object = {}): Promise<string> =>
  result(slice.ask('POST', '/1.0/instances', { ...MACHINE, name, ...more }));
const setState = (name: string, action: string): Promise<string> =>
  result(slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force: true, timeout: -1 }));
const shown = async (name: string): Promise<Instance> => (await slice.ok('GET', `/1.0/instances/${name}`)) as Instance;
const diskOf = (name: string): string => join(slice.dir, 'storage-pools', 'pool', 'virtual-machines', name, 'root.img');

/** What the driver was given. */
function specOf(name: string): VmSpec {
  const driver = slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('virtual-machine') as FakeDriver;
  const spec = driver.specs.get(name);
  if (spec?.type !== 'virtual-machine') throw new Error(`${name} never started`);
  return spec;
}

test('an empty VM has a disk, its own volatile keys and a volume row', async () => {
  expect(await create('v1')).toBe('');
  const { type, config, status } = await shown('v1');
  expect({ type, status }).toEqual({ type: 'virtual-machine', status: 'Stopped' });
  expect(Object.keys(config).sort()).toEqual([
    'volatile.apply_template',
    'volatile.cloud-init.instance-id',
    'volatile.uuid',
    'volatile.uuid.generation',
  ]);
  expect(statSync(diskOf('v1'))).toMatchObject({ size: 10 * GiB, blocks: 0 });
  expect(await slice.ok('GET', '/1.0/storage-pools/pool/volumes/virtual-machine/v1')).toMatchObject({ content_type: 'block' });
  expect(await slice.ok('GET', '/1.0/instances?instance-type=virtual-machine')).toEqual(['/1.0/instances/v1']);
});

test('a VM keeps its vsock ID across starts, and no other VM gets it', async () => {
  for (const name of ['s1', 's2']) {
    expect(await create(name, { start: true })).toBe('');
    expect((await shown(name)).status).toBe('Running');
  }
  const idOf = async (name: string): Promise<string> => (await shown(name)).config['volatile.vsock_id'] ?? '';
  const first = await idOf('s1');
  expect(Number(first)).toBeGreaterThan(2);
  expect(await idOf('s2')).not.toBe(first);
  expect(await setState('s1', 'restart')).toBe('');
  expect(await idOf('s1')).toBe(first);
  const keys = Object.keys((await shown('s1')).config).filter((key) => key.includes('idmap'));
  expect(keys).toEqual([]);
  for (const name of ['s1', 's2']) expect(await setState(name, 'stop')).toBe('');
});

test('a setting for unsupported hardware is refused with the name of that hardware', async () => {
  expect(await create('h1', { config: { 'security.sev': 'true' } })).toContain('"security.sev", which needs an AMD CPU with SEV');
  const container = { type: 'container', name: 'h1', source: { type: 'none' } };
  const devices = { card: { type: 'gpu', gputype: 'mig', 'mig.uuid': '6b1f0c5e-1111-4000-8000-000000000001' } };
  expect(await result(slice.ask('POST', '/1.0/instances', { ...container, devices }))).toContain('which needs an NVIDIA card with MIG');
});

describe('disks', () => {
  test('of every kind reach the driver, the root disk first', async () => {
    await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'block', content_type: 'block', config: { size: '1MiB' } });
    await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'files' });
    const folder = join(slice.dir, 'shared');
    mkdirSync(folder);
    for (const name of ['image.raw', 'install.iso']) writeFileSync(join(slice.dir, name), 'x');
    const devices = {
      root: { type: 'disk', path: '/', pool: 'pool', size: '1GiB', 'io.bus': 'nvme', 'io.cache': 'unsafe', 'limits.max': '1MiB,50iops' },
      agent: { type: 'disk', source: 'agent:config' },
      seed: { type: 'disk', source: 'cloud-init:config' },
      block: { type: 'disk', pool: 'pool', source: 'block' },
      files: { type: 'disk', pool: 'pool', source: 'files', path: '/files' },
      folder: { type: 'disk', source: folder, path: '/shared', readonly: 'true' },
      image: { type: 'disk', source: join(slice.dir, 'image.raw'), readonly: 'true' },
      install: { type: 'disk', source: join(slice.dir, 'install.iso'), 'boot.priority': '10' },
      missing: { type: 'disk', source: '/nowhere.iso', required: 'false' },
    };
    expect(await create('d1', { devices, start: true })).toBe('');
    const { disks, mounts } = specOf('d1');
    expect(disks[0]).toEqual({
      ...{ device: 'root', source: { path: diskOf('d1') }, isOwn: true, kind: 'disk', readonly: false },
      ...{ bus: 'nvme', cache: 'unsafe', bootPriority: 1 },
      limits: { readBytesPerSecond: 1024 ** 2, readsPerSecond: 50, writtenBytesPerSecond: 1024 ** 2, writesPerSecond: 50 },
    });
    const others = Object.fromEntries(disks.slice(1).map((disk) => [disk.device, disk]));
    expect(others).toMatchObject({
      agent: { source: { made: 'agent' }, kind: 'cdrom', readonly: true, bus: 'virtio-scsi' },
      seed: { source: { made: 'cloud-init' }, kind: 'cdrom' },
      block: {
        source: { path: expect.stringMatching(/custom\/default_block\/root\.img$/) },
        kind: 'disk',
        readonly: false,
        bootPriority: 0,
      },
      image: { source: { path: join(slice.dir, 'image.raw') }, kind: 'disk', readonly: true },
      install: { kind: 'cdrom', readonly: true, bootPriority: 10 },
    });
    expect(Object.keys(others)).toHaveLength(5);
    expect(mounts.map(({ device, target, readonly }) => [device, target, readonly])).toEqual([
      ['files', '/files', false],
      ['folder', '/shared', true],
    ]);
    expect(statSync(diskOf('d1')).size).toBe(GiB);
  });

  test('a writable disk cannot be used by a second VM, unless its volume is shared', async () => {
    const devices = { more: { type: 'disk', pool: 'pool', source: 'block' } };
    expect(await create('d2', { devices })).toContain('Cannot add un-shared custom storage block volume to more than one instance');
    await slice.ok('PATCH', '/1.0/storage-pools/pool/volumes/custom/block', { config: { 'security.shared': 'true' } });
    expect(await create('d2', { devices })).toBe('');
    const asFiles = { more: { ...devices.more, path: '/more' } };
    expect(await create('c1', { type: 'container', devices: asFiles })).toContain('Custom block volumes cannot be used on containers');
    expect(await create('d3', { devices: asFiles })).toContain('Custom block volumes cannot have a path defined');
  });
});

test('a restore shrinks a grown disk to the size of the snapshot', async () => {
  const sized = (size: string): object => ({ devices: { root: { type: 'disk', path: '/', pool: 'pool', size } } });
  expect(await create('grown', sized('4MiB'))).toBe('');
  expect(await result(slice.ask('POST', '/1.0/instances/grown/snapshots', { name: 'small' }))).toBe('');
  expect((await slice.ask('PATCH', '/1.0/instances/grown', sized('8MiB'))).status).toBe(200);
  expect(statSync(diskOf('grown')).size).toBe(8 * 2 ** 20);
  expect(await result(slice.ask('PUT', '/1.0/instances/grown', { restore: 'small' }))).toBe('');
  expect(statSync(diskOf('grown')).size).toBe(4 * 2 ** 20);
});

test('a VM ignores container-only devices from a profile', async () => {
  const devices = { random: { type: 'unix-char', source: '/dev/random', path: '/dev/random' } };
  await slice.ok('POST', '/1.0/profiles', {
    name: 'both',
    devices,
    config: { 'security.privileged': 'true', 'security.secureboot': 'false' },
  });
  expect(await create('p1', { profiles: ['default', 'both'], start: true })).toBe('');
  expect(specOf('p1').mounts).toEqual([]);
  expect(await create('p2', { devices })).toContain('Unsupported device type');
});

test('a server that can run VMs has no warning that it cannot', async () => {
  const warnings = (await slice.ok('GET', '/1.0/warnings?recursion=1')) as Warning[];
  expect(warnings.filter(({ type }) => type === 'Instance type not operational')).toEqual([]);
});

test('passthrough devices reach the driver, and prevent a stateful stop', async () => {
  const hardware = new FakeHardware(join(slice.dir, 'hardware'));
  hardware.usb(1, 1, { vendor: '1d6b', product: '0002', class: '09' });
  hardware.usb(1, 4, { vendor: '0951', product: '1666' });
  const devices = {
    usb: { type: 'usb' },
    card: { type: 'pci', address: '01:00.0' },
    screen: { type: 'gpu', gputype: 'sriov', vendorid: '8086' },
  };
  expect(await create('h1', { devices, start: true })).toBe('');
  const { usbs, pcis } = specOf('h1');
  expect(usbs).toEqual([{ device: 'usb', place: '1-4', path: '/dev/bus/usb/001/004' }]);
  expect(pcis).toMatchObject([
    { device: 'card', kind: 'function', wanted: { address: '01:00.0' } },
    { device: 'screen', kind: 'card-function' },
  ]);
  expect(await create('h2', { devices, config: { 'migration.stateful': 'true' }, start: true })).toContain(
    'Failed to start device "usb": Hardware of the host cannot be used when migration.stateful is enabled',
  );
  const relay = { web: { type: 'proxy', listen: 'tcp:127.0.0.1:80', connect: 'tcp:127.0.0.1:80' } };
  expect(await create('h3', { devices: relay })).toContain('Only NAT mode is supported for proxies on VM instances');
});

test('after an upgrade, VMs that ran on the first release keep its layout where it differs, and so do their snapshots', async () => {
  const small = { devices: { root: { type: 'disk', path: '/', pool: 'pool', size: '1MiB' } } };
  const windows = { ...small, config: { 'image.os': 'Windows' } };
  expect(await create('plain', { ...small, start: true })).toBe('');
  expect(await create('unused', windows)).toBe('');
  expect(await create('windows', { ...windows, start: true })).toBe('');
  expect(await result(slice.ask('POST', '/1.0/instances/windows/snapshots', { name: 's' }))).toBe('');
  slice.local.connection.run("DELETE FROM patches WHERE name = 'x_vm_hardware'");
  await slice.get(Patches).start();
  const found = await Promise.all(['plain', 'unused', 'windows', 'windows/snapshots/s'].map(shown));
  expect(found.map(({ config }) => config['image.vm_hardware'])).toEqual([undefined, undefined, 'incus-ts-1', 'incus-ts-1']);
});
