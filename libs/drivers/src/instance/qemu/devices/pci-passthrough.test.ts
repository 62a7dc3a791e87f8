import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FakeHardware } from '../../../../../../test/fixtures/hardware.js';
import { SysTree } from '../../../host/resources/sys-tree.js';
import { pciSpecs, type PciSpec } from '../../spec/host-device.js';
import type { FUNCTION_CARDS } from '../../nics/virtual-functions.js';
import { PciPassthrough } from './pci-passthrough.js';
import { functionDevice } from './qemu-passthrough.js';

let dir: string;
let hardware: FakeHardware;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'incus-ts-passed-'));
  for (const key of ['v1', 'v2']) mkdirSync(join(dir, 'run', key), { recursive: true });
  hardware = new FakeHardware(join(dir, 'hardware'));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const machine = (key: string): PciPassthrough => new PciPassthrough(join(dir, 'run'), key, new SysTree(hardware.root), hardware);
const spec = (device: string, kind: PciSpec['kind'], wanted: PciSpec['wanted']): PciSpec => ({ device, kind, wanted });

test('a card comes with its other functions, and another daemon gives all of them back', async () => {
  hardware.pci('0000:01:00.0', { driver: 'amdgpu', group: 5, class: '030000' });
  hardware.pci('0000:01:00.1', { driver: 'snd_hda_intel', group: 5, class: '040300' });
  hardware.file('/sys/bus/pci/devices/0000:01:00.0/boot_vga', '0');
  expect(await machine('v1').take([spec('gpu', 'card', { pci: '01:00.0' })])).toEqual([
    { device: 'gpu', index: 0, source: { address: '0000:01:00.0' }, isVga: true },
    { device: 'gpu', index: 1, source: { address: '0000:01:00.1' }, isVga: false },
  ]);
  await expect(machine('v2').take([spec('sound', 'function', { address: '01:00.1' })])).rejects.toThrow(
    'Failed to start device "sound": PCI device 0000:01:00.1 is in use by instance "v1"',
  );
  for (const _time of [1, 2]) await machine('v1').giveBack();
  expect(['0', '1'].map((index) => hardware.driverOf(`0000:01:00.${index}`))).toEqual(['amdgpu', 'snd_hda_intel']);
});

test('functions of one IOMMU group are passed through together or not at all', async () => {
  hardware.pci('0000:02:00.0', { driver: 'e1000e', group: 7 });
  hardware.pci('0000:03:00.0', { driver: 'nvme', group: 7 });
  const [first, second] = [spec('a', 'function', { address: '0000:02:00.0' }), spec('b', 'function', { address: '0000:03:00.0' })];
  await expect(machine('v1').take([first])).rejects.toThrow('Failed to start device "a": PCI device 0000:02:00.0 is in IOMMU group 7');
  await machine('v1').giveBack();
  expect(await machine('v1').take([first, second])).toHaveLength(2);
});

test('firmware=false hides the option ROM of a device', async () => {
  hardware.pci('0000:02:00.0', { driver: 'e1000e', group: 7 });
  hardware.pci('0000:03:00.0', { driver: 'nvme', group: 8 });
  const specs = [spec('a', 'function', { address: '02:00.0', firmware: 'false' }), spec('b', 'function', { address: '03:00.0' })];
  const devices = (await machine('v1').take(specs)).map((passed) => functionDevice(passed, undefined, { bus: 'port', addr: '00.0' }));
  expect(devices.map((device) => device['rombar'])).toEqual([0, undefined]);
});

test('a NIC is found by its name', async () => {
  hardware.pci('0000:02:00.0', { driver: 'e1000e', group: 7 });
  hardware.link('/sys/class/net/eth1/device', '/sys/bus/pci/devices/0000:02:00.0');
  hardware.file('/sys/class/net/dummy0/address');
  const [passed] = await machine('v1').take([spec('wire', 'interface', { parent: 'eth1' })]);
  expect(passed?.source).toEqual({ address: '0000:02:00.0' });
  const take = (parent: string): Promise<unknown> => machine('v2').take([spec('wire', 'interface', { parent })]);
  await expect(take('dummy0')).rejects.toThrow('is not on the PCI bus: use nictype=macvlan');
  await expect(take('none')).rejects.toThrow("Parent device 'none' doesn't exist");
});

test('the card treats a virtual function as the guest needs it, and as before when the guest is gone', async () => {
  hardware.pci('0000:02:10.1', { driver: 'igbvf', group: 9 });
  hardware.link('/sys/class/net/eth1v0/device', '/sys/bus/pci/devices/0000:02:10.1');
  const before = { parent: 'eth1', id: 0, hwaddr: '00:00:00:00:00:00', vlan: 0, isFiltered: false };
  let card = before;
  const cards: typeof FUNCTION_CARDS = {
    settings: () => Promise.resolve(card),
    prepare: (name, { vlan, isFiltered }, hwaddr) => {
      expect([name, hardware.driverOf('0000:02:10.1')]).toEqual(['eth1v0', 'igbvf']);
      card = { ...card, vlan, isFiltered, hwaddr };
      return Promise.resolve();
    },
    restore: (settings) => {
      card = settings;
      return Promise.resolve();
    },
  };
  const functions = (): PciPassthrough => new PciPassthrough(join(dir, 'run'), 'v1', new SysTree(hardware.root), hardware, cards);
  const virtualFunction = { parent: 'eth1', vlan: 5, isFiltered: true };
  const nic = { device: 'wire', kind: 'physical', parent: 'eth1v0', hwaddr: '10:66:6a:00:00:01', virtualFunction } as const;
  const [passed] = await functions().take(pciSpecs({ pcis: [], nics: [nic] }));
  expect(passed?.source).toEqual({ address: '0000:02:10.1' });
  expect(card).toEqual({ ...before, vlan: 5, isFiltered: true, hwaddr: '10:66:6a:00:00:01' });
  await functions().giveBack();
  expect([card, hardware.driverOf('0000:02:10.1')]).toEqual([before, 'igbvf']);
});

test('a free virtual function of a card is chosen, and a part of one is made and removed', async () => {
  hardware.pci('0000:04:00.0', { driver: 'i915', group: 8, class: '030000' });
  const card = '/sys/bus/pci/devices/0000:04:00.0';
  hardware.file(`${card}/sriov_numvfs`, '2');
  for (const [index, driver] of [
    [1, 'vfio-pci'],
    [2, undefined],
  ] as const) {
    hardware.pci(`0000:04:00.${index}`, { class: '030000', group: 8 + index, ...(driver === undefined ? {} : { driver }) });
    hardware.link(`/sys/bus/pci/devices/0000:04:00.${index}/physfn`, card);
  }
  const [passed] = await machine('v1').take([spec('gpu', 'card-function', {})]);
  expect(passed?.source).toEqual({ address: '0000:04:00.2' });
  await expect(machine('v2').take([spec('gpu', 'card-function', {})])).rejects.toThrow('No virtual function of the card is free');
  await expect(machine('v2').take([spec('gpu', 'card-part', { mdev: 'x' })])).rejects.toThrow('The card has no mdev profile "x"');
  hardware.file(`${card}/mdev_supported_types/x/available_instances`, '1');
  const [part] = await machine('v2').take([spec('gpu', 'card-part', { mdev: 'x' })]);
  expect(part?.source).toEqual({ part: expect.stringMatching(/^[0-9a-f-]{36}$/) });
});

test.each(['net', 'virtio3/net'])('a card whose interface in %s is a port of the host is not passed through', async (folder) => {
  hardware.pci('0000:02:00.0', { driver: 'e1000e', group: 7 });
  hardware.file(`/sys/bus/pci/devices/0000:02:00.0/${folder}/enp2s0/mtu`, '1500');
  for (const name of ['enp2s0', 'bond0']) hardware.file(`/sys/class/net/${name}/mtu`, '1500');
  symlinkSync('../bond0', join(hardware.root, 'sys/class/net/enp2s0/master'));
  await expect(machine('v1').take([spec('card', 'function', { address: '02:00.0' })])).rejects.toThrow(
    'in use by the host: "enp2s0" is a port of "bond0"',
  );
  expect(hardware.driverOf('0000:02:00.0')).toBe('e1000e');
});
