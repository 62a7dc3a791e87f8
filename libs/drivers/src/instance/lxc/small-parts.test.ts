import { describe, expect, test } from '@jest/globals';
import { optionsOf, sidecarWords, stagingOwner } from './mount-stage.js';
import { getsStopSignal } from './application-start.js';
import { assignCpus } from './cpu-assignment.js';
import { checkImageRequirements } from './image-requirements.js';
import { configuredHaltSignal, haltSignal, haltSignalFor, signalNumber } from './halt-signal.js';
import { mountChanges, nicChanges } from '../spec/device-changes.js';
import { idmapAtStart } from './start-mounts.js';
import { kernelAtLeast } from './lxc-host.js';
import { errorsIn, logLevelOf, toolErrorsIn } from './lxc-log.js';
import { seccompProfile } from './seccomp-profile.js';
import type { MountSpec } from '../spec/mount.js';
import type { NicSpec } from '../spec/nic.js';

describe('halt signal', () => {
  test.each([
    ['SIGPWR', 30],
    ['pwr', 30],
    ['SIGRTMIN+3', 37],
    ['RTMAX-1', 63],
    ['15', 15],
    ['SIGNONE', undefined],
    ['99', undefined],
  ])('%s is %p', (text, number) => {
    expect(signalNumber(text)).toBe(number);
  });

  test('an init that blocks SIGRTMIN+3 is systemd; another one gets SIGPWR once it listens', () => {
    expect(haltSignalFor('Name:\tsystemd\nSigBlk:\t7be3c0fe28014a03\nSigCgt:\t0000000000000000\n')).toBe(37);
    expect(haltSignalFor('Name:\tinit\nSigBlk:\t0000000000000000\nSigCgt:\t0000000020000000\n')).toBe(30);
    expect(haltSignalFor('Name:\tinit\nSigBlk:\t0000000000000000\nSigCgt:\t0000000000000000\n')).toBeUndefined();
  });

  test.each([
    ['/init', '', true],
    ['/sbin/init', '', false],
    ['/sbin/init', 'SIGINT', true],
    ['nginx', 'SIGQUIT', false],
  ])('the command %s with STOPSIGNAL %p gets its stop signal directly: %p', (command, stopSignal, expected) => {
    expect(getsStopSignal({ command: [command], stopSignal })).toBe(expected);
  });

  test('the signal of an application applies unless raw.lxc sets one', async () => {
    expect([await haltSignal(undefined, 15, process.pid), await haltSignal('lxc.signal.halt=SIGINT', 15, process.pid)]).toEqual([15, 2]);
  });

  test('raw.lxc wins, its last line first', () => {
    expect(configuredHaltSignal('lxc.signal.halt=SIGINT\nlxc.signal.halt = SIGTERM')).toBe(15);
    expect(configuredHaltSignal(undefined)).toBeUndefined();
  });
});

describe('image requirements', () => {
  const check =
    (privileged: boolean, config: Record<string, string>, kind: 'unified' | 'hybrid' = 'unified') =>
    () =>
      checkImageRequirements({ privileged, config }, kind);
  test('a container that does not meet a requirement is refused', () => {
    expect(check(true, { 'image.requirements.privileged': 'false' })).toThrow('incompatible with privileged containers');
    expect(check(false, { 'image.requirements.nesting': 'true' })).toThrow('Please set security.nesting=true');
    expect(check(false, { 'image.requirements.cgroup': 'v1' })).toThrow('CGroupV1');
  });
  test('a container that meets the requirements is accepted', () => {
    expect(check(false, { 'image.requirements.privileged': 'false' })).not.toThrow();
    expect(check(false, { 'image.requirements.privileged': 'true' })).not.toThrow();
    expect(check(true, { 'image.requirements.nesting': 'true', 'security.nesting': 'true' })).not.toThrow();
    expect(check(false, { 'image.requirements.cgroup': 'v1' }, 'hybrid')).not.toThrow();
    expect(check(false, { 'image.requirements.secureboot': 'false' })).not.toThrow();
  });
});

describe('CPU assignment', () => {
  const online = [0, 1, 2, 3];
  test.each([
    [undefined, [], undefined],
    ['8', [], undefined],
    ['2', [], [0, 1]],
    ['2', [[0, 1], [2]], [0, 3]],
    ['1', [[0], [1], [2], [3], [0]], [1]],
    ['1-2,9', [], [1, 2]],
    ['0-3', [], undefined],
    ['7-8', [], undefined],
  ])('limits.cpu=%s beside %j gives %j', (limit, taken, expected) => {
    expect(assignCpus(limit, online, taken)).toEqual(expected);
  });
});

describe('reasons in logs', () => {
  test('LXC errors are reported without their source location and the closing lines of lxc-start', () => {
    const log = [
      'lxc-start c1 20261122023945.881 WARN     cgfsng - ../src/lxc/cgroups/cgfsng.c:fchowmodat:1619 - No such file or directory - x',
      'lxc-start c1 20261122023945.881 ERROR    network - ../src/lxc/network.c:f:12 - No such file or directory - Failed to attach',
      'lxc c1 20261122023945.881 ERROR    start - ../src/lxc/start.c:f:12 - Failed',
      'lxc-start c1 20261122023945.882 ERROR    lxc_start - ../src/lxc/tools/lxc_start.c:main:306 - The container failed to start',
      'lxc-start c1 20261122023945.882 ERROR    lxc_start - ../src/lxc/tools/lxc_start.c:main:309 - To get more details, run the container in foreground mode',
    ].join('\n');
    expect(errorsIn(log)).toEqual(['network: No such file or directory - Failed to attach', 'start: Failed']);
  });

  test.each([
    ['', false, 'warn'],
    ['', true, 'info'],
    ['lxc.log.level = error\nlxc.log.level = "DEBUG"', false, 'debug'],
    ['lxc.log.level=0', true, 'trace'],
  ])('with raw.lxc %j, and as an application: %s, LXC logs at level %s', (raw, isApplication, level) => {
    expect(logLevelOf({ 'raw.lxc': raw }, isApplication)).toBe(level);
  });

  test('errors on stderr are reported when there is no log yet', () => {
    const said = 'lxc-start: c1: ../src/lxc/confile.c: parse_line: 3060 Invalid argument - Unsupported config key "lxc.foo"\n';
    expect(toolErrorsIn(said)).toEqual(['Invalid argument - Unsupported config key "lxc.foo"']);
  });
});

describe('seccomp policy', () => {
  test('the default denies what reaches the kernel itself', () => {
    expect(seccompProfile({}, 'x86_64')).toBe(
      '2\ndenylist\n[all]\nreject_force_umount\n[all]\nkexec_load errno 38\nopen_by_handle_at errno 38\ninit_module errno 38\n' +
        'finit_module errno 38\ndelete_module errno 38\n',
    );
  });

  test.each<[Record<string, string>, string | undefined]>([
    [{ 'security.syscalls.deny_default': 'false' }, undefined],
    [{ 'security.syscalls.deny_default': 'false', 'security.syscalls.deny': 'mount errno 1' }, '2\ndenylist\n[all]\nmount errno 1\n'],
    [{ 'security.syscalls.allow': 'read\nwrite' }, '2\nallowlist\n[all]\nread\nwrite\n'],
    [{ 'raw.seccomp': '2\nmine\n', 'security.syscalls.allow': 'x' }, '2\nmine\n'],
  ])('%j', (config, expected) => {
    expect(seccompProfile(config, 'x86_64')).toBe(expected);
  });

  test('system calls of foreign ABIs can be denied', () => {
    expect(seccompProfile({ 'security.syscalls.deny_compat': 'true' }, 'x86_64')).toContain('[x86_64]\ncompat_sys_rt_sigaction errno 38\n');
  });

  test('the deny list is for all architectures, also with deny_compat', () => {
    const config = { 'security.syscalls.deny_compat': 'true', 'security.syscalls.deny': 'sethostname errno 13' };
    expect(seccompProfile(config, 'x86_64')).toContain('sethostname errno 13\n[x86_64]\n');
  });
});

describe('device changes', () => {
  const mount = (device: string, target: string, changes: Partial<MountSpec> = {}): MountSpec => ({
    ...{ device, source: '/s', target, readonly: false, recursive: false, isFile: false, idmapped: false, options: [] },
    ...changes,
  });
  const nic: NicSpec = {
    ...{ device: 'eth0', kind: 'bridged', name: 'eth0', hostName: 'v', hwaddr: 'aa', parent: 'br0', mtu: undefined, routes: [] },
  };

  test('nested mounts are removed before their parents', () => {
    const before = [mount('a', '/mnt'), mount('b', '/mnt/deep/er'), mount('c', '/opt')];
    const { removed, added } = mountChanges(before, [mount('c', '/opt'), mount('a', '/mnt', { readonly: true })]);
    expect(removed.map(({ device }) => device)).toEqual(['b', 'a']);
    expect(added.map(({ device }) => device)).toEqual(['a']);
  });

  test('a new bridge, MTU or route changes a NIC in place, and a new MAC address replaces it', () => {
    expect(nicChanges([nic], [{ ...nic, parent: 'br1' }])).toMatchObject({ removed: [], added: [], adjusted: [[nic, { parent: 'br1' }]] });
    expect(nicChanges([nic], [{ ...nic, hwaddr: 'bb' }])).toMatchObject({ removed: [nic], added: [{ hwaddr: 'bb' }], adjusted: [] });
    expect(nicChanges([nic], [{ ...nic }])).toEqual({ removed: [], added: [], adjusted: [] });
  });

  test('readonly holds whatever the options of a mount say', () => {
    const options = optionsOf(mount('a', '/a', { readonly: true, idmapped: true, options: ['rbind', 'rw', 'rslave', 'nosuid'] }));
    expect(options).toMatchObject({ idmap: 'container', propagation: 'slave' });
    expect(sidecarWords(options, 'slave')).toEqual(['nosuid', 'ro', 'slave', 'recursive']);
  });
});

test('kernel releases compare by number, not by text', () => {
  expect(kernelAtLeast('6.18.44-fc', 6, 7)).toBe(true);
  expect(kernelAtLeast('6.1.0-9-amd64', 6, 7)).toBe(false);
  expect(kernelAtLeast('7.0', 6, 7)).toBe(true);
});

test('a user of the host that raw.idmap puts above all other IDs does not own the staged volumes', () => {
  const range = (containerId: number, hostId: number, count: number) => ({ kind: 'both', containerId, hostId, count }) as const;
  const user = range(70_000, 70_000, 1);
  expect(stagingOwner([range(0, 1_000_000, 65_536), user])).toEqual([0, 1_000_000]);
  expect(stagingOwner([range(0, 1000, 1), range(1, 1_000_001, 65_535), user])).toEqual([1_065_535, 1_065_535]);
});

test('the ranges in raw.lxc count for the owners of staged mounts', () => {
  const own = { kind: 'both', containerId: 0, hostId: 1_000_000, count: 65_536 } as const;
  const added = { kind: 'gid', containerId: 70_000, hostId: 44, count: 1 };
  expect(idmapAtStart({ idmap: [own], config: { 'raw.lxc': 'lxc.idmap = g 70000 44 1' } })).toEqual([own, added]);
  expect(idmapAtStart({ idmap: [own], config: { 'raw.lxc': 'lxc.idmap =\nlxc.idmap = g 70000 44 1' } })).toEqual([added]);
});
