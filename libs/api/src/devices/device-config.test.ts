import { describe, expect, test } from '@jest/globals';

import type { DevicesMap } from '../values/config-map.js';
import type { DeviceContext } from './device-context.js';
import type { DeviceKind } from './device-kinds.js';
import { validateDevices } from './device-config.js';
import { inStartOrder, rootDisk, withoutEmptyOptions } from './devices.js';

const NETWORKS = {
  br0: { name: 'br0', type: 'bridge', status: 'Created', config: { 'ipv4.address': '10.0.0.1/24', 'ipv6.address': 'none' } },
  pend: { name: 'pend', type: 'bridge', status: 'Pending', config: {} },
  mac: { name: 'mac', type: 'macvlan', status: 'Created', config: {} },
  ovn: { name: 'ovn', type: 'ovn', status: 'Created', config: {} },
  ovn2: { name: 'ovn2', type: 'ovn', status: 'Created', config: {} },
};

const contextFor = (instanceType: DeviceContext['instanceType']): DeviceContext => ({
  instanceType,
  project: 'default',
  supported: new Set<DeviceKind>(['none', 'disk', 'nic-bridged', 'nic-p2p', 'nic-ovn']),
  unsupportedOptions: { 'nic-bridged': ['security.acls'] },
  findNetwork: (name) => NETWORKS[name as keyof typeof NETWORKS],
});

const root = { type: 'disk', path: '/', pool: 'p' };
const onContainer = (devices: DevicesMap): void => validateDevices(devices, { root, ...devices }, contextFor('container'));
const onProfile = (devices: DevicesMap): void => validateDevices(devices, undefined, contextFor(''));

test.each([
  [{ nested: 'eth0', vlan: '1' }, undefined],
  [{ vlan: '1' }, 'Specifying a VLAN requires that this NIC be nested'],
  [{ nested: 'eth0' }, 'VLAN must be specified with a nested NIC'],
  [{ nested: 'eth9', vlan: '1' }, 'Instance does not have a NIC called "eth9" for nesting under'],
  [{ nested: 'eth0', vlan: '1', network: 'ovn2' }, 'The nested parent NIC must be connected to same network as this NIC'],
])('a nested NIC is validated: %j', (options, reason) => {
  const own = { x: { type: 'nic', network: 'ovn', ...options } } as DevicesMap;
  // The parent NIC comes from a profile.
  const check = (): void => validateDevices(own, { root, eth0: { type: 'nic', network: 'ovn' }, ...own }, contextFor('container'));
  if (reason === undefined) expect(check).not.toThrow();
  else expect(check).toThrow(reason);
});

describe('devices of a container', () => {
  test.each<[Record<string, string>, string]>([
    [{}, 'Failed loading device "x": Missing device type in config'],
    [{ type: 'nope' }, 'Failed loading device "x": Unsupported device type'],
    [{ type: 'nic' }, 'Failed loading device "x": Unsupported device type'],
    [{ type: 'nic', nictype: 'zzz' }, 'Failed loading device "x": Unsupported device type'],
    [{ type: 'nic-bridged' }, 'Failed loading device "x": Unsupported device type'],
    [{ type: 'pci', address: '0000:00:00.0' }, 'Unsupported device type'],
    [{ type: 'none', foo: 'bar' }, 'Invalid device option "foo"'],
    [{ type: 'disk', path: '/x', source: 'rel' }, 'Source path must be absolute for local sources'],
    [{ type: 'disk', path: '/x', source: '/tmp', foo: 'bar' }, 'Invalid device option "foo"'],
    [{ type: 'disk', path: '/x' }, 'Disk entry is missing the required "source" or "path" property'],
    [{ type: 'disk', source: 'volume', pool: 'p' }, 'Custom filesystem volumes require a path to be defined'],
    [{ type: 'disk', path: '/x', source: '/tmp', size: '1GB' }, 'Only the root disk may have a size quota'],
    [
      { type: 'disk', path: '/x', source: '/tmp', required: 'x' },
      'Invalid value for device option "required": Invalid value for a boolean "x"',
    ],
    [{ type: 'disk', source: 'tmpfs:' }, 'A tmpfs disk needs the "path" property'],
    [{ type: 'disk', path: '/x', source: 'tmpfs:', shift: 'true' }, 'The "shift" property cannot be used with a tmpfs disk'],
    [
      { type: 'disk', path: '/x', source: 'tmpfs-overlay:', 'initial.uid': '0,size=1T' },
      'Invalid value for device option "initial.uid": Invalid value for a UNIX ID',
    ],
    [
      { type: 'disk', path: '/x', source: '/tmp', 'initial.copy': 'true' },
      'The "initial.copy" property can only be used with custom storage volumes',
    ],
    [{ type: 'disk', path: '/x', source: '/tmp', 'io.bus': 'nvme' }, 'IO bus configuration cannot be applied to containers'],
    [{ type: 'disk', path: '/x', source: '/tmp', pool: 'p' }, 'Storage volumes cannot be specified as absolute paths'],
    [{ type: 'disk', path: '/x/../../y', source: '/tmp' }, 'Invalid value for device option "path": Path steps of ".." are not allowed'],
    [{ type: 'disk', path: '/x', source: '/a\nb' }, 'Invalid value for device option "source": Control characters are not allowed'],
    [{ type: 'nic', nictype: 'bridged' }, 'Invalid value for device option "parent": Required value'],
    [{ type: 'nic', nictype: 'p2p', mtu: '10' }, 'Invalid value for device option "mtu": Out of MTU range (1280-16384) "10"'],
    [{ type: 'nic', nictype: 'p2p', parent: 'x' }, 'Invalid device option "parent"'],
    [
      { type: 'nic', nictype: 'p2p', name: 'x\ny' },
      'Invalid value for device option "name": Network interface contains invalid characters',
    ],
    [
      { type: 'nic', nictype: 'p2p', 'io.bus': 'usb' },
      'Invalid value for device option "io.bus": This option is only supported on virtual machines',
    ],
    [{ type: 'nic', network: 'br0', parent: 'x' }, 'Cannot use "parent" property in conjunction with "network" property'],
    [{ type: 'nic', network: 'pend' }, 'Specified network is not fully created'],
    [{ type: 'nic', network: 'br0', 'ipv4.address': '10.0.1.5' }, 'Device IP address "10.0.1.5" not within network "br0" subnet'],
    [{ type: 'nic', network: 'br0', 'ipv4.address': '10.0.1.5/16' }, 'Device IP address "10.0.1.5/16" not within network "br0" subnet'],
    [
      { type: 'nic', network: 'br0', 'ipv4.address': '10.0.0.1/24' },
      'IP address "10.0.0.1/24" is assigned to parent managed network device "br0"',
    ],
    [
      { type: 'nic', network: 'br0', 'ipv4.address': '10.0.0.1' },
      'IP address "10.0.0.1" is assigned to parent managed network device "br0"',
    ],
    [
      { type: 'nic', network: 'br0', 'ipv6.address': 'fd00::2' },
      'Cannot specify "ipv6.address" when DHCP or "ipv6.dhcp.stateful" are disabled (unless using security.ipv6_filtering) on network "br0"',
    ],
    [
      { type: 'nic', nictype: 'bridged', parent: 'host0', 'ipv4.address': '1.1.1.1' },
      'Cannot use manually specified ipv4.address when using unmanaged parent bridge',
    ],
    [{ type: 'nic', network: 'br0', vlan: '0' }, 'VLAN ID 0 is not allowed for native Linux bridges'],
    [
      { type: 'nic', network: 'br0', 'maas.subnet.ipv4': 'a' },
      'Invalid device option "maas.subnet.ipv4" (removed together with MAAS support)',
    ],
    [{ type: 'unix-char' }, 'Unix device entry is missing the required "source" or "path" property'],
    [{ type: 'usb', vendorid: 'zz' }, 'Invalid value for device option "vendorid": Invalid value, must be four lower case hex characters'],
    [{ type: 'proxy', listen: 'tcp:1.2.3.4:80' }, 'Invalid value for device option "connect": Unknown protocol type ""'],
    [{ type: 'proxy', listen: 'tcp:1.2.3.4:80', connect: 'udp:1:1' }, 'Invalid value for device option "connect": Not an IP address "1"'],
  ])('%j is refused', (device, message) => {
    expect(() => onContainer({ x: device })).toThrow(
      expect.objectContaining({ kind: 'invalid', message: `Device validation failed for "x": ${message}` }),
    );
  });

  test('valid devices are accepted', () => {
    onContainer({
      data: { type: 'disk', path: '/data', source: '/srv', readonly: 'true', 'user.note': 'x' },
      volume: { type: 'disk', path: '/vol', source: 'vol1', pool: 'p' },
      eth0: { type: 'nic', network: 'br0', name: 'eth0', 'ipv4.address': '10.0.0.7', 'limits.max': '10Mbit' },
      eth1: { type: 'nic', nictype: 'p2p', name: 'eth1', hwaddr: '00:16:3e:00:00:01' },
      eth2: { type: 'nic', nictype: 'bridged', parent: 'host0', vlan: 'none' },
      gone: { type: 'none' },
    });
  });

  test('a network that does not exist is not found', () => {
    expect(() => onContainer({ x: { type: 'nic', network: 'nosuch' } })).toThrow(
      expect.objectContaining({
        kind: 'not-found',
        message:
          'Device validation failed for "x": Failed loading device "x": Failed to load network "nosuch" for project "default": Network not found',
      }),
    );
  });

  test.each<[Record<string, string>, string]>([
    [{ type: 'gpu' }, 'physical gpu device'],
    [{ type: 'nic', nictype: 'macvlan', parent: 'eth0' }, 'macvlan nic device'],
    [{ type: 'nic', network: 'mac' }, 'macvlan nic device'],
    [{ type: 'proxy', listen: 'tcp:1.2.3.4:80', connect: 'tcp:127.0.0.1:80' }, 'proxy device'],
    [{ type: 'unix-char', source: '/dev/kvm' }, 'unix-char device'],
    [{ type: 'nic', network: 'br0', 'security.acls': 'web' }, 'security.acls of nic devices'],
  ])('%j is a known kind that is not implemented', (device, feature) => {
    expect(() => onContainer({ x: device })).toThrow(
      expect.objectContaining({ kind: 'not-implemented', message: `Not implemented: ${feature}` }),
    );
  });

  test('a root disk is needed, and one path per disk', () => {
    const context = contextFor('container');
    expect(() => validateDevices({}, {}, context)).toThrow('Failed detecting root disk device: No root device could be found');
    expect(() => onContainer({ root2: root })).toThrow('More than one root device found');
    expect(() => onProfile({ a: { type: 'disk', path: '/a', source: '/x' }, b: { type: 'disk', path: '/a', source: '/y' } })).toThrow(
      'Device validation failed for "a": More than one disk device uses the same path "/a"',
    );
  });

  test('names inside the container are unique', () => {
    const nic = { type: 'nic', nictype: 'p2p', name: 'eth0' };
    expect(() => onContainer({ a: nic, b: nic })).toThrow('Duplicate NIC name detected "eth0"');
    onProfile({ a: nic, b: nic });
  });

  test('invalid device names are refused', () => {
    expect(() => onContainer({ 'a b': { type: 'none' } })).toThrow('Device validation failed for "a b": Name can only contain');
    expect(() => onContainer({ 'a/b': { type: 'none' } })).toThrow(
      'Device validation failed for "a/b": Name contains invalid character "/"',
    );
    const existing = { 'a/b': { type: 'none' } };
    validateDevices(existing, { root, ...existing }, { ...contextFor('container'), existing });
    expect(() => onContainer({ ['a'.repeat(65)]: { type: 'none' } })).toThrow('The maximum device name length is 64 characters');
  });
});

test('a profile may hold devices of every instance type; an instance takes what it can have', () => {
  const devices = { gpu: { type: 'gpu', gputype: 'mdev', mdev: 'x' }, pci: { type: 'pci', address: '0000:00:00.0' } };
  onProfile(devices);
  validateDevices({}, { root, ...devices }, contextFor('container'));
});

describe('sets of devices', () => {
  test('empty options are dropped, and the root disk is found', () => {
    expect(withoutEmptyOptions({ a: { type: 'none', x: '' } })).toEqual({ a: { type: 'none' } });
    expect(rootDisk({ other: { type: 'none' }, root })).toEqual({ name: 'root', config: root });
  });

  test('devices are sorted in start order', () => {
    const names = inStartOrder({
      unix2: { type: 'unix-char' },
      unix1: { type: 'unix-char' },
      disk1: { type: 'disk', path: '/foo/bar' },
      disk2: { type: 'disk', path: '/foo' },
      disk3: { type: 'disk', path: '/' },
      nested1: { type: 'nic', nested: 'nic1' },
      nic2: { type: 'nic' },
      nic1: { type: 'nic' },
    }).map((device) => device.name);
    expect(names).toEqual(['nic1', 'nic2', 'nested1', 'disk3', 'disk2', 'disk1', 'unix1', 'unix2']);
  });
});
