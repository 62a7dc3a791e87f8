import { expect, test } from '@jest/globals';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { withImageDefaults, withOwnDefaults } from './image-defaults.js';

const BIOS = { 'defaults.security.csm': 'true', 'defaults.security.secureboot': 'false' };
const DRIVE = { type: 'disk', source: 'cloud-init:config' };

const applied = (properties: ConfigMap, config: ConfigMap = {}, profile: { config?: ConfigMap; devices?: DevicesMap } = {}) =>
  withImageDefaults({ config, devices: {} }, [{ config: {}, devices: {}, ...profile }], { type: 'virtual-machine', properties });

test('the instance and its profiles override image defaults, and an image cannot set other keys', () => {
  const properties = { 'defaults.limits.cpu': '4', 'defaults.limits.memory': '4GiB', 'defaults.raw.qemu': '-S' };
  expect(applied(properties).config).toEqual({ 'limits.cpu': '4', 'limits.memory': '4GiB' });
  expect(applied(properties, { 'limits.cpu': '1' }, { config: { 'limits.memory': '1GiB' } }).config).toEqual({ 'limits.cpu': '1' });
});

test('a default never combines BIOS with Secure Boot', () => {
  expect(applied(BIOS, { 'security.secureboot': 'true' }).config).toEqual({ 'security.secureboot': 'true' });
  expect(applied(BIOS, { 'security.csm': 'true' }).config).toEqual({ 'security.csm': 'true', 'security.secureboot': 'false' });
  expect(applied({ 'defaults.security.secureboot': 'true' }, { 'security.csm': 'true' }).config).toEqual({ 'security.csm': 'true' });
});

test('the cloud-init drive is added unless the VM has one or declines it', () => {
  const properties = { 'requirements.cdrom_cloud_init': 'true' };
  expect(applied(properties).devices).toEqual({ 'cloud-init': DRIVE });
  expect(applied(properties, {}, { devices: { seed: DRIVE } }).devices).toEqual({});
  expect(applied(properties, { 'image.requirements.cdrom_cloud_init': 'false' }).devices).toEqual({});
});

test('a published VM passes on its own firmware, not that of its former image', () => {
  const bios = { os: 'Debian', 'defaults.security.csm': 'true', 'defaults.security.secureboot': 'false' };
  const config = { 'security.secureboot': 'true', 'limits.cpu': '8' };
  expect(withOwnDefaults(bios, config)).toEqual({ os: 'Debian', 'defaults.security.secureboot': 'true' });
  expect(withOwnDefaults({ os: 'Debian' }, config)).toEqual({ os: 'Debian' });
});
