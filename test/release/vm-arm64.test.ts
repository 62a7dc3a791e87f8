/** An arm64 guest under emulation, on the driver that an arm64 server has. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { DrivenVm } from '../fixtures/driven-vm.js';
import { machineFiles } from '../fixtures/machine.js';

jest.setTimeout(600_000);

let vm: DrivenVm;
beforeAll(async () => {
  vm = new DrivenVm({ architecture: 'aarch64', guest: machineFiles('aarch64') });
  await vm.start({ ...vm.withConfig({ 'limits.memory': '512MiB' }), tpms: ['tpm'], nics: [vm.nic('eth0', 1)] });
});
afterAll(() => vm.dispose());

test('it boots by UEFI, with its agent, a TPM and a NIC', async () => {
  await vm.answers();
  expect(await vm.shell('uname -m; ls /sys/firmware/efi/systab /sys/firmware/acpi/tables/TPM2; cat /sys/class/net/eth0/address')).toBe(
    'aarch64\n/sys/firmware/acpi/tables/TPM2\n/sys/firmware/efi/systab\n10:66:6a:00:00:01',
  );
});

test('it keeps its memory and a hot-plugged disk over a stateful stop and a live migration', async () => {
  await vm.change({ disks: [...vm.spec.disks, vm.disk('data')] });
  await vm.shell('echo kept >/run/mark');
  await vm.save();
  await vm.resume();
  await vm.answers();
  await vm.migrate();
  await vm.answers();
  expect(await vm.shell('cat /run/mark /sys/block/sdb/size')).toBe('kept\n16384');
});
