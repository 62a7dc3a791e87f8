import { expect, test } from '@jest/globals';
import { hardwareOfSource } from './vm-hardware.js';

test.each([
  ['lxd', '5.21.3', 73, 'lxd'],
  ['incus', '6.0.1', 73, 'incus-6.0.0'],
  ['incus', '6.0.4', 73, 'incus-6.0.2'],
  ['incus', '6.0.5', 73, 'incus-6.0.5'],
  ['incus', '6.14', 76, 'incus-6.0.2'],
  ['incus', '6.20', 76, 'incus-6.0.6'],
  ['incus', '7.0.2', 77, 'incus-6.0.6'],
  ['incus', '', 73, 'incus-6.0.2'],
  ['incus', '', 77, 'incus-6.0.6'],
] as const)('VMs of %s "%s" with schema %d keep the hardware of %s', (kind, version, schema, hardware) => {
  expect(hardwareOfSource({ kind, version }, schema)).toBe(hardware);
});
