import { expect, test } from '@jest/globals';
import { ok, runProbes } from './host-check.js';
import { diagnoseKvm } from './kvm-check.js';
import { familyOf, packageName } from '../programs/packages.js';

test('a probe that throws is a warning, and the other probes still report', async () => {
  expect(await runProbes('storage', { broken: () => Promise.reject(new Error('EIO')), fine: () => ok('yes') })).toMatchObject([
    { name: 'broken', status: 'warning', detail: 'The check failed: EIO' },
    { name: 'fine', status: 'ok' },
  ]);
});

test.each([
  ['GenuineIntel\nflags\t: fpu hypervisor', {}, 'nested virtualization'],
  ['GenuineIntel\nflags\t: fpu', {}, 'Turn on VT-x'],
  ['AuthenticAMD\nflags\t: fpu svm', {}, 'modprobe kvm_amd'],
  ['GenuineIntel\nflags\t: fpu vmx', { hasModule: true }, 'Pass /dev/kvm'],
  ['GenuineIntel\nflags\t: fpu vmx', { hasDevice: true }, 'access to /dev/kvm'],
  ['Features\t: fp', { isX86: false }, 'EL2'],
])('without KVM, the CPU %j with %j gets the advice "%s"', (cpuInfo, facts, advice) => {
  expect(diagnoseKvm({ isUsable: false, isX86: true, hasDevice: false, hasModule: false, cpuInfo, ...facts }).advice).toContain(advice);
});

test.each([
  ['ID=ubuntu\nID_LIKE=debian', 'qemu-system-common'],
  ['ID="rocky"\nID_LIKE="rhel centos fedora"', 'qemu-device-usb-redirect'],
  ['ID=manjaro\nID_LIKE=arch', 'qemu-hw-usb-redirect'],
])('on %j USB redirection is in the package %s', (osRelease, name) => {
  expect(packageName('qemu-system-common:usb-redir', familyOf(osRelease))).toBe(name);
});
