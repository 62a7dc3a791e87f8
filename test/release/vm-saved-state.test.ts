/** After any sequence of hot changes, a VM can be saved and migrated, also to a newer QEMU. One guest goes through all of them. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { DiskSpec } from '@incus/drivers/instance/spec/disk.js';
import { runSeed } from '../../tools/test/seed.mjs';
import { DrivenVm } from '../fixtures/driven-vm.js';
import { machineFiles } from '../fixtures/machine.js';
import { testIf } from '../fixtures/skip.js';
import { Seeded } from '../simulation/seeded.js';

jest.setTimeout(900_000);

const PATH = process.env['PATH'] ?? '';

let vm: DrivenVm;
beforeAll(async () => {
  vm = new DrivenVm({ guest: machineFiles() });
  await vm.start({ ...vm.withConfig({ 'limits.cpu': '1', 'limits.memory.hotplug': '1GiB' }), nics: [vm.nic('eth0', 1)] });
  await vm.answers();
  await vm.shell('modprobe xhci-pci; echo kept >/run/mark');
});
afterAll(async () => {
  process.env['PATH'] = PATH;
  await vm.dispose();
});

const toggleDisk = (device: string, bus: DiskSpec['bus']) => (): Promise<void> => {
  const { disks } = vm.spec;
  const others = disks.filter((disk) => disk.device !== device);
  return vm.change({ disks: others.length < disks.length ? others : [...disks, vm.disk(device, bus)] });
};

const toggleNic = (device: string, number: number) => (): Promise<void> => {
  const others = vm.spec.nics.filter((nic) => nic.device !== device);
  return vm.change({ nics: others.length < vm.spec.nics.length ? others : [...others, vm.nic(device, number)] });
};

const CHANGES = {
  cpu: () => vm.change(vm.withConfig({ 'limits.cpu': '2' })),
  memory: () => vm.change(vm.withConfig({ 'limits.memory': '512MiB' })),
  scsiZ: toggleDisk('z', 'virtio-scsi'),
  scsiA: toggleDisk('a', 'virtio-scsi'),
  blockY: toggleDisk('y', 'virtio-blk'),
  blockB: toggleDisk('b', 'virtio-blk'),
  usbX: toggleDisk('x', 'usb'),
  usbC: toggleDisk('c', 'usb'),
  nicFirst: toggleNic('eth0', 1),
  nicOther: toggleNic('dmz', 2),
};

async function keepsItsMemory(): Promise<void> {
  await vm.answers();
  expect(await vm.shell('cat /run/mark')).toBe('kept');
}

async function survives(changes: readonly (keyof typeof CHANGES)[]): Promise<void> {
  for (const change of changes) await CHANGES[change]();
  await vm.save();
  await vm.resume();
  await keepsItsMemory();
  await vm.migrate();
  await keepsItsMemory();
}

test('devices from before and after a new CPU, added against the order of their names', async () => {
  await survives(['blockY', 'scsiZ', 'usbX', 'cpu', 'blockB', 'scsiA', 'usbC', 'nicOther', 'memory']);
  expect(await vm.shell('ls /sys/class/net/eth0/queues')).toContain('rx-0');
  expect(await vm.ask('qom-get', { path: '/machine/peripheral/dev-incus_eth0', property: 'mq' })).toBe(true);
});

const names = Object.keys(CHANGES) as (keyof typeof CHANGES)[];
const fixed = new Seeded(25);
const sequences = [fixed, fixed, new Seeded(runSeed())].map((random) => Array.from({ length: 4 }, () => random.pick(names)));

test.each(sequences.map((changes) => ({ changes })))('then $changes', ({ changes }) => survives(changes));

const isOldest = execFileSync('qemu-system-x86_64', ['--version'], { encoding: 'utf8' }).includes('version 7.');
const use = (suite: string): void =>
  void (process.env['PATH'] = `${join(process.env['INCUS_TEST_CACHE'] ?? '', `qemu-${suite}/bin`)}:${PATH}`);
const major = async (): Promise<number> => (await vm.ask<{ qemu: { major: number } }>('query-version')).qemu.major;

testIf(isOldest, 'needs QEMU 7 in PATH')('it resumes on QEMU 10 from the state of 7.2, migrates on to 11, and is saved there', async () => {
  await vm.save();
  use('trixie');
  await vm.resume();
  await keepsItsMemory();
  expect(await major()).toBe(10);
  use('forky');
  await vm.migrate();
  await keepsItsMemory();
  expect(await major()).toBeGreaterThan(10);
  await survives([]);
});
