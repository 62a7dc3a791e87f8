import { describe, expect, test } from '@jest/globals';
import { diskLimits } from '../devices/disk-limits.js';

import { instanceEnvironment, isLiveKey, validateInstanceConfig } from './instance-config.js';
import { cpuCount, kernelLimits, parseCpuLimit, parseCpuShare, parseMemoryLimit, parseSwapLimit } from './instance-limits.js';
import type { InstanceTypeName } from './instance.js';

const validate = (type: InstanceTypeName, config: Record<string, string>, isExpanded = false): void =>
  validateInstanceConfig(type, config, { isExpanded });

describe('instance configuration', () => {
  test.each([
    ['foo', 'bar', 'Unknown configuration key: foo'],
    ['', 'x', 'Unknown configuration key: '],
    ['toString', 'x', 'Unknown configuration key: toString'],
    ['limits.cpu', 'abc', 'Invalid CPU limit syntax'],
    ['limits.cpu', 'cores=2,4', 'Invalid CPU topology entry: "4"'],
    ['limits.cpu', 'cores=2,cores=2', 'Duplicate CPU topology entry: "cores"'],
    ['limits.cpu', 'cores=0', 'Invalid CPU topology value for "cores": "0"'],
    ['limits.cpu', 'dies=2', 'Unknown CPU topology entry: "dies"'],
    ['limits.cpu', 'cores=1000,threads=1000', 'CPU topology has more than 65536 CPUs'],
    ['limits.cpu', 'cores=2', 'CPU topology syntax for limits.cpu is only supported for virtual machines'],
    ['limits.memory', 'abc', 'Invalid value: abc'],
    ['limits.memory', '4G', 'Invalid value: 4G. Did you mean 4GiB?'],
    ['limits.memory', '0%', "Memory limit can't be 0%"],
    ['limits.memory', '0', "Memory limit can't be 0"],
    ['limits.memory', 'x%', 'strconv.ParseInt: parsing "x": invalid syntax'],
    ['limits.cpu.allowance', 'x%', 'strconv.Atoi: parsing "x": invalid syntax'],
    ['limits.cpu.allowance', 'x', 'Invalid allowance: x'],
    ['limits.cpu.allowance', '1ms/0ms', 'Invalid allowance: 1ms/0ms'],
    ['limits.cpu.allowance', '0ms/100ms', 'Invalid allowance: 0ms/100ms'],
    ['limits.cpu.allowance', '-5ms/100ms', 'Invalid allowance: -5ms/100ms'],
    ['limits.cpu.allowance', '10ms/1001ms', 'Invalid allowance: 10ms/1001ms'],
    ['limits.memory.swap', 'x', '"x" isn\'t a valid value'],
    ['limits.processes', 'x', 'Invalid value for an integer "x"'],
    ['limits.disk.priority', '11', 'Invalid value for a limit "11". Must be between 0 and 10'],
    ['limits.kernel.', 'x', 'Unknown configuration key: limits.kernel.'],
    ['limits.kernel.foo', '1', 'Unknown configuration key: limits.kernel.foo'],
    ['limits.kernel.nofile', '1k', 'Invalid process limit "1k": must be a number or "unlimited", or two of them as soft:hard'],
    ['limits.kernel.nofile', '1:', 'Invalid process limit "1:": must be a number or "unlimited", or two of them as soft:hard'],
    ['boot.autostart', 'maybe', 'Invalid value for a boolean "maybe"'],
    ['security.secureboot', 'true', 'Unknown configuration key: security.secureboot'],
    ['security.devlxd', 'true', 'Unknown configuration key: security.devlxd (removed, use security.guestapi)'],
    ['volatile.foo', 'x', 'Unknown configuration key: volatile.foo'],
    ['volatile.uuid', 'x', 'Invalid UUID'],
    ['volatile.eth0.last_state.ip_addresses', 'x', 'Item "x": Not an IP address "x"'],
    ['snapshots.expiry', 'x', 'Invalid expiry expression'],
    ['cluster.evacuate', 'x', 'Invalid value "x" (not one of [auto migrate live-migrate refresh-migrate stop stateful-stop force-stop])'],
    ['raw.lxc', 'x', 'Invalid raw.lxc line: x'],
    ['raw.lxc', 'lxc.log.file=x', 'Setting lxc.logfile is not allowed'],
    ['raw.lxc', '# fine\n\n lxc.net.0.type = veth', 'Only interface-specific ipv4/ipv6 lxc.net. keys are allowed'],
    ['raw.idmap', 'x', 'Invalid ID map line: x'],
    ['environment.A', 'x\ny', 'Environment variables cannot contain line breaks'],
    ['linux.sysctl.a', 'x\ny', 'Control characters are not allowed'],
    ['environment.A\nB', 'x', 'Unknown configuration key: "environment.A\\nB"'],
    ['user.a', 'x\0y', 'NUL characters are not allowed'],
  ])('%j = %j is refused on a container', (key, value, message) => {
    expect(() => validate('container', { [key]: value })).toThrow(expect.objectContaining({ kind: 'invalid', message }));
  });

  test('what a container may have', () => {
    validate('container', {
      'limits.cpu': '0-3',
      'limits.memory': '50%',
      'limits.memory.swap': 'false',
      'limits.kernel.nofile': '1024:2048',
      'limits.kernel.memlock': 'unlimited',
      'linux.sysctl.net.ipv4.ip_forward': '1',
      'environment.PATH': '/bin',
      'user.anything': 'a\nb',
      'image.os': 'Debian',
      'volatile.eth0.hwaddr': '00:16:3e:00:00:01',
      'raw.lxc': '\n# comment\nlxc.net.0.ipv4.address = 10.0.0.1\nlxc.apparmor.profile=unconfined\n',
      'security.privileged': '',
      'snapshots.schedule': '@daily, 0 6 * * *',
    });
  });

  test('a profile takes keys of every type, but none that belong to one instance', () => {
    validate('', { 'security.secureboot': 'true', 'limits.processes': '5', 'smbios11.x': 'y' });
    expect(() => validate('', { 'volatile.uuid': 'x' })).toThrow('Volatile keys can only be set on instances');
    expect(() => validate('', { 'image.os': 'x' })).toThrow('Image keys can only be set on instances');
  });

  test('a VM has its own keys', () => {
    validate('virtual-machine', { 'security.secureboot': 'false', 'smbios11.a': 'b' });
    expect(() => validate('virtual-machine', { 'limits.kernel.nofile': '5' })).toThrow("limits.kernel.nofile isn't supported for VMs");
    expect(() => validate('virtual-machine', { 'raw.lxc': '' })).toThrow('Unknown configuration key: raw.lxc');
  });

  test('documents go to the parser the daemon has', () => {
    const options = { isExpanded: false, yamlError: (text: string) => (text.includes('[') ? 'yaml: bad' : undefined) };
    validateInstanceConfig('container', { 'cloud-init.user-data': '#!/bin/sh\n[' }, options);
    validateInstanceConfig('container', { 'cloud-init.user-data': '#cloud-config\na: b' }, options);
    expect(() => validateInstanceConfig('container', { 'cloud-init.user-data': '#cloud-config\n[' }, options)).toThrow('yaml: bad');
    expect(() => validateInstanceConfig('container', { 'cloud-init.network-config': '[' }, options)).toThrow('yaml: bad');
  });

  test('combinations', () => {
    expect(() => validate('container', { 'security.syscalls.deny': 'a', 'security.syscalls.blacklist': 'b' })).toThrow(
      'Mutually exclusive keys security.syscalls.deny and security.syscalls.blacklist are set',
    );
    expect(() => validate('container', { 'security.syscalls.allow': 'a', 'security.syscalls.deny_default': 'true' })).toThrow(
      'security.syscalls.allow is mutually exclusive with security.syscalls.deny*',
    );
    expect(() => validate('container', { 'raw.seccomp': 'a', 'security.syscalls.deny': 'b' })).toThrow('raw.seccomp is mutually exclusive');
    expect(() => validateInstanceConfig('container', {}, { isExpanded: true, hasIdmap: false })).toThrow(
      'No uid/gid allocation configured',
    );
    validateInstanceConfig('container', { 'security.privileged': 'true' }, { isExpanded: true, hasIdmap: false });
  });

  test('keys by what happens to them', () => {
    expect([isLiveKey('limits.memory'), isLiveKey('user.x'), isLiveKey('security.privileged')]).toEqual([true, true, false]);
    expect(instanceEnvironment({ 'environment.B': '2', 'environment.A': '1', 'environment.': 'x', other: 'y' })).toEqual({
      A: '1',
      B: '2',
    });
  });
});

describe('limits', () => {
  test('CPUs: a count or a set', () => {
    expect(parseCpuLimit('')).toBeUndefined();
    expect(parseCpuLimit('4')).toEqual({ kind: 'count', count: 4 });
    expect(parseCpuLimit('7,0-2')).toEqual({ kind: 'set', cpus: [0, 1, 2, 7] });
    expect(parseCpuLimit('threads=2, sockets=3')).toEqual({ kind: 'topology', sockets: 3, cores: 1, threads: 2 });
    expect(parseCpuLimit('3-3')).toEqual({ kind: 'set', cpus: [3] });
    expect(cpuCount(parseCpuLimit('0-99999999999'))).toBe(65_536);
  });

  test('CPU shares and quotas', () => {
    expect(parseCpuShare(undefined, undefined, 'v2')).toEqual({ shares: 100, quotaUs: undefined, periodUs: undefined });
    expect(parseCpuShare('50%', '5', 'v1')).toEqual({ shares: 507, quotaUs: undefined, periodUs: undefined });
    expect(parseCpuShare('25ms/100ms', '', 'v2')).toEqual({ shares: 100, quotaUs: 25_000, periodUs: 100_000 });
    expect(parseCpuShare('1%', '0', 'v2').shares).toBe(0);
  });

  test('memory and swap', () => {
    expect(parseMemoryLimit('', 1)).toBeUndefined();
    expect(parseMemoryLimit('1GiB', 1)).toBe(2 ** 30);
    expect(parseMemoryLimit('50%', 1_000_099)).toBe(500_000);
    expect(parseSwapLimit(undefined)).toEqual({ kind: 'allowed' });
    expect(parseSwapLimit('false')).toEqual({ kind: 'forbidden' });
    expect(parseSwapLimit('1MB')).toEqual({ kind: 'bytes', bytes: 1_000_000 });
  });

  test('processes and disks', () => {
    expect([...kernelLimits({ 'limits.kernel.nofile': '5', 'limits.cpu': '1' })]).toEqual([['nofile', '5']]);
    expect(diskLimits({ 'limits.read': '10MB', 'limits.write': '100iops' })).toEqual({
      read: { bytes: 10_000_000 },
      write: { operations: 100 },
    });
  });
});
