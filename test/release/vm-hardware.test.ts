/** Lines from published guides and profiles, given to a real QEMU. The VMs are empty: only their devices count. */
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { DrivenVm } from '../fixtures/driven-vm.js';

jest.setTimeout(120_000);

let vm: DrivenVm;
beforeEach(() => void (vm = new DrivenVm()));
afterEach(() => vm.dispose());

const treeOfDevices = (): Promise<string> => vm.ask('human-monitor-command', { 'command-line': 'info qtree' });
const property = (id: string, name: string): Promise<unknown> => vm.ask('qom-get', { path: `/machine/peripheral/${id}`, property: name });

test.each([
  ['-audiodev none,id=a -device intel-hda -device hda-duplex,audiodev=a', 'hda-duplex'],
  ['-audio none,model=hda', 'intel-hda'],
  ['-device e1000', 'e1000'],
  ['-nic user,model=e1000,restrict=on', 'e1000'],
  ['-device i6300esb', 'i6300esb'],
  ['-device usb-kbd', 'usb-kbd'],
  ['-vga std', 'VGA, id "qemu_gpu"'],
  ['-chardev null,id=g -device virtserialport,chardev=g,name=org.qemu.guest_agent.0', 'org.qemu.guest_agent.0'],
  ['-set device.dev-lxd_root.rotation_rate=1', 'rotation_rate = 1 '],
])('a VM starts with raw.qemu=%s', async (words, seen) => {
  await vm.start(vm.withConfig({ 'raw.qemu': words }));
  expect(await treeOfDevices()).toContain(seen);
});

test('QEMU reads the values of raw.qemu.conf by the types of their properties', async () => {
  const lines = ['[device "dog"]', 'driver = "i6300esb"', 'addr = "10"', '[device "keys"]', 'driver = "usb-kbd"', 'serial = "12345"'];
  await vm.start(
    vm.withConfig({ 'raw.qemu.conf': [...lines, '[object "mem0"]', 'size = "0x10000000"', '[memory]', 'size = "256M"'].join('\n') }),
  );
  expect(await property('keys', 'serial')).toBe('12345');
  expect(await treeOfDevices()).toContain('addr 00:10.0');
  expect(await vm.ask('query-memdev')).toMatchObject([{ size: 2 ** 28 }]);
});

test('raw.qemu.conf replaces the firmware and keeps the variable store', async () => {
  const own = join(vm.spec.volumePath, 'own.fd');
  copyFileSync('/usr/share/OVMF/OVMF_CODE_4M.fd', own);
  await vm.start(vm.withConfig({ 'raw.qemu.conf': `[drive]\nfile = "${own}"` }));
  const disks = await vm.ask<{ qdev: string; inserted: { file: string } }[]>('query-block');
  const flash = (unit: number): string | undefined => disks.find(({ qdev }) => qdev.endsWith(`flash${unit}`))?.inserted.file;
  expect([flash(0), flash(1)]).toEqual([own, join(vm.spec.volumePath, 'OVMF_VARS_4M.fd')]);
});

test.each(['', 'lxd', 'incus-6.0.2', 'incus-ts-1'])('a Windows VM with image.vm_hardware=%s starts, and resumes', async (origin) => {
  const config = { 'image.os': 'Windows', 'image.vm_hardware': origin, 'security.csm': 'true', 'security.iommu': 'true' };
  await vm.start({ ...vm.withConfig(config), tpms: ['vtpm'], nics: [vm.nic('eth0', 1)] });
  await vm.save();
  await vm.resume();
  expect(await property('dev-incus_eth0', 'parent_bus')).toMatch(['', 'incus-6.0.2'].includes(origin) ? /pcie3$/ : /pcie4$/);
  expect(await property('dev-incus_root', 'serial')).toBe(origin === 'lxd' ? 'lxd_root' : 'incus_root');
  expect(await vm.ask('query-status')).toMatchObject({ status: 'running' });
});
