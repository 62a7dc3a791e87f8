import { describe, expect, test } from '@jest/globals';
import { presets, validatePoolConfig, validateVolumeConfig, withPoolPresets } from './volume-config.js';
import { ZFS_VOLUME_KEYS } from '../zfs/zfs-keys.js';

describe('pools', () => {
  test('take the common keys, presets for volumes, and whatever users note', () => {
    validatePoolConfig({
      source: '/srv/pool',
      'source.wipe': 'true',
      'rsync.bwlimit': '10MB',
      'rsync.compression': 'false',
      'volatile.initial_source': '/srv/pool',
      'volume.size': '10GiB',
      'volume.snapshots.expiry': '1d',
      'volume.snapshots.schedule': '@daily',
      'volume.security.shifted': 'true',
      'user.note': 'x',
    });
  });

  test.each([
    ['rsync.bwlimit', 'fast', 'Invalid value for option "rsync.bwlimit": Invalid value: fast'],
    ['rsync.compression', 'perhaps', 'Invalid value for option "rsync.compression": Invalid value for a boolean "perhaps"'],
    ['volume.initial.uid', 'root', 'Invalid value for option "volume.initial.uid": Invalid value for an integer "root"'],
    ['volume.snapshots.expiry', 'soon', 'Invalid value for option "volume.snapshots.expiry": Invalid expiry expression'],
    ['btrfs.mount_options', 'x', 'Invalid option "btrfs.mount_options"'],
    ['size', '10GiB', 'Invalid option "size"'],
    ['constructor', 'x', 'Invalid option "constructor"'],
  ])('refuse %s=%s', (key, value, message) => {
    expect(() => validatePoolConfig({ [key]: value })).toThrow(message);
  });
});

describe('volumes', () => {
  test('take what fits their type', () => {
    validateVolumeConfig('custom', 'filesystem', { size: '1GiB', 'security.shifted': 'true', 'initial.mode': '0750', 'user.x': 'y' }, 'v');
    validateVolumeConfig('container', 'filesystem', { 'volatile.idmap.last': '[]', 'snapshots.pattern': 'snap%d' }, 'c1');
    validateVolumeConfig('image', 'filesystem', { 'volatile.rootfs.size': '5' }, 'f');
  });

  test.each([
    ['custom', { size: 'big' }, 'Invalid value for volume "v" option "size": Invalid value: big'],
    ['custom', { 'zfs.blocksize': '4K' }, 'Invalid option for volume "v" option "zfs.blocksize"'],
    ['container', { 'security.shifted': 'true' }, 'Invalid option for volume "v" option "security.shifted"'],
    ['container', { size: '1GiB' }, 'Volume "size" property is not valid for volume type'],
    ['custom', { 'security.shifted': 'yes', 'security.unmapped': '1' }, 'security.unmapped and security.shifted are mutually exclusive'],
  ] as const)('refuse %s %j', (type, config, message) => {
    expect(() => validateVolumeConfig(type, 'filesystem', config, 'v')).toThrow(message);
  });

  test('get block mode from their pool unless they are disks', () => {
    const pool = { 'volume.zfs.block_mode': 'true' };
    validatePoolConfig(pool, presets(ZFS_VOLUME_KEYS.rules));
    expect(withPoolPresets(pool, 'container', {})).toEqual({ 'zfs.block_mode': 'true' });
    expect([withPoolPresets(pool, 'virtual-machine', {}), withPoolPresets(pool, 'custom', {}, 'block')]).toEqual([{}, {}]);
  });

  test('take what the pool presets where it applies to them', () => {
    const pool = {
      source: '/x',
      'volume.size': '1GiB',
      'volume.security.shared': 'true',
      'volume.security.shifted': 'true',
      'volume.snapshots.expiry': '1d',
    };
    expect(withPoolPresets(pool, 'custom', { 'snapshots.expiry': '2d' })).toEqual({
      size: '1GiB',
      'security.shifted': 'true',
      'snapshots.expiry': '2d',
    });
    expect(withPoolPresets(pool, 'container', {})).toEqual({ 'snapshots.expiry': '1d' });
  });
});

test('presets for custom volumes do not reach the volumes of instances, which would refuse them', () => {
  const pool = { 'volume.initial.uid': '1000', 'volume.security.shared': 'true' };
  expect([withPoolPresets(pool, 'container', {}), withPoolPresets(pool, 'virtual-machine', {}, 'block')]).toEqual([{}, {}]);
  expect(withPoolPresets(pool, 'custom', {})).toEqual({ 'initial.uid': '1000' });
});
