import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { FakeHardware } from '../../../../../test/fixtures/hardware.js';
import { until } from '../../../../../test/fixtures/until.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await done(slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } }));
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const setDevice = (path: string): Promise<unknown> =>
  slice.ok('PATCH', '/1.0/instances/c1', { devices: { dev: { type: 'unix-char', path, required: 'false', mode: '600' } } });
const mounted = (): readonly string[] =>
  (slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('container') as FakeDriver).specs
    .get('c1')
    ?.mounts.filter(({ made }) => made !== undefined)
    .map(({ target }) => target) ?? [];

test('an optional device node is hotplugged when it appears on the host, and removed when it disappears', async () => {
  const [first, second] = [join(slice.dir, 'first'), join(slice.dir, 'folder', 'second')];
  await setDevice(first);
  await done(slice.ask('PUT', '/1.0/instances/c1/state', { action: 'start' }));
  expect(mounted()).toEqual([]);
  symlinkSync('/dev/null', first);
  await until(() => mounted().includes(first), 10_000, 'the device');
  rmSync(first);
  await until(() => mounted().length === 0, 10_000, 'its end');
  await setDevice(second);
  mkdirSync(join(slice.dir, 'folder'));
  symlinkSync('/dev/null', second);
  await until(() => mounted().includes(second), 10_000, 'the device in a new folder');
});

test('a source path that cannot be inspected counts as an absent device', async () => {
  const loop = join(slice.dir, 'loop');
  symlinkSync(loop, loop);
  const device = (path: string): Record<string, string> => ({ type: 'unix-char', path, required: 'false' });
  const real = join(slice.dir, 'real');
  await slice.ok('PATCH', '/1.0/instances/c1', {
    devices: {
      loop: device(loop),
      below: device(join(loop, 'device')),
      long: device(join(slice.dir, 'x'.repeat(300))),
      real: device(real),
    },
  });
  symlinkSync('/dev/null', real);
  await until(() => mounted().includes(real), 10_000, 'the device beside them');
  const none = { type: 'none' };
  await slice.ok('PATCH', '/1.0/instances/c1', { devices: { loop: none, below: none, long: none, real: none } });
});

test('a required device is refused if it is missing or is not a device node of its type', async () => {
  const add = (options: Record<string, string>): Promise<Answer> =>
    slice.ask('PATCH', '/1.0/instances/c1', { devices: { more: { type: 'unix-block', ...options } } });
  expect((await add({ path: '/nowhere' })).error).toContain("The required device path doesn't exist");
  expect((await add({ path: '/x', source: '/dev/null' })).error).toContain('Path specified is not a unix-block device');
  expect((await add({ source: '/etc/passwd' })).error).toContain('Path needs to be in /dev');
});

test('hardware that is selected by its properties is hotplugged into a running instance and removed again', async () => {
  const hardware = new FakeHardware(join(slice.dir, 'hardware'));
  hardware.usb(1, 4, { vendor: '0951', product: '1666' });
  const devices = { dev: { type: 'none' }, stick: { type: 'usb', vendorid: '0951' }, disk: { type: 'unix-hotplug', vendorid: '0951' } };
  await slice.ok('PATCH', '/1.0/instances/c1', { devices });
  expect(mounted()).toEqual(['/dev/bus/usb/001/004']);
  hardware.udev('b8:16', 'block', 'sdb', ['0951', '1666']);
  await until(() => mounted().includes('/dev/sdb'), 10_000, 'the disk');
  hardware.unplugUsb(1, 4);
  await until(() => mounted().join() === '/dev/sdb', 10_000, 'the end of the USB device');
  const answer = await slice.ask('PATCH', '/1.0/instances/c1', { devices: { more: { type: 'usb', vendorid: 'ffff', required: 'true' } } });
  expect(answer.error).toContain('Failed to start device "more": The host has no such device');
});
