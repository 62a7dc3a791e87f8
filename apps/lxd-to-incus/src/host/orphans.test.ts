import { expect, test } from '@jest/globals';
import { instanceOf } from './orphans.js';

const qemu = (logs: string): string[] => ['/usr/bin/qemu-system-x86_64', '-S', '-name', 'vm', '-D', `${logs}/other_vm/qemu.log`];

test.each([
  ['/var/lib/lxd', '/var/log/lxd'],
  ['/var/lib/incus', '/var/log/incus'],
  ['/var/lib/incus', '/var/lib/incus/logs'],
  ['/var/snap/lxd/common/lxd', '/var/snap/lxd/common/lxd/logs'],
])('a virtual machine of the server in %s logs to %s', (dir, logs) => {
  expect(instanceOf(qemu(logs), dir)).toBe('other_vm');
  expect(instanceOf(qemu(logs), '/srv/incus')).toBeUndefined();
});

test('the monitor of a container counts, and a reader of the log does not', () => {
  expect(instanceOf(['[lxc monitor] /var/lib/lxd/containers web'], '/var/lib/lxd')).toBe('web');
  expect(instanceOf(['[lxc monitor] /var/lib/lxd/containers web'], '/var/lib/incus')).toBeUndefined();
  expect(instanceOf(['tail', '-f', '/var/log/lxd/vm/qemu.log'], '/var/lib/lxd')).toBeUndefined();
});
