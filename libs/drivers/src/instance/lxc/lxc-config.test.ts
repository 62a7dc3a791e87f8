import { describe, expect, test } from '@jest/globals';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import type { NicSpec } from '../spec/nic.js';
import {
  ALLOWED_DEVICES,
  mountEntry,
  personalityName,
  renderLxcConfig,
  validateRawLxc,
  type LxcConfigInput,
  type LxcHost,
} from './lxc-config.js';

const spec: ContainerSpec = {
  type: 'container',
  id: 7,
  uuid: 'u',
  project: 'default',
  name: 'c1',
  key: 'c1',
  architecture: 'x86_64',
  privileged: false,
  idmap: [{ kind: 'both', containerId: 0, hostId: 1_000_000, count: 65_536 }],
  volumePath: '/pool/c1',
  rootfsPath: '/pool/c1/rootfs',
  rootReadonly: false,
  config: {},
  mounts: [],
  nics: [],
  proxies: [],
  init: { environment: {} },
  limited: [],
  datasets: [],
};
const nic: NicSpec = {
  ...{ device: 'eth0', kind: 'bridged', name: 'eth0', hostName: 'veth1', hwaddr: '00:16:3e:00:00:01', parent: 'br0' },
  mtu: undefined,
  routes: [],
};
const mount: MountSpec = {
  ...{ device: 'd', source: '/src', target: '/mnt/d', readonly: false, recursive: false, isFile: false, idmapped: false, options: [] },
};
const v1 = { version: 'v1', mountPoint: '/cg/x' } as const;
const v2 = { version: 'v2', mountPoint: '/cg' } as const;
const host: LxcHost = {
  cgroups: { kind: 'hybrid', controllers: new Map([...['memory', 'cpuset', 'devices'].map((name) => [name, v1] as const)]) },
  shownPaths: new Map([
    ['/dev/fuse', false],
    ['/sys/kernel/debug', true],
    ['/dev/mqueue', true],
  ]),
  lxcfs: undefined,
  apparmorProfile: undefined,
  binfmtNamespaced: true,
};
const files = {
  ...{ sidecarPath: '/lib/incus-sidecar', runDir: '/run/incus', consoleLogFile: '/log/c1/console.log' },
  seccompProfile: '/run/incus/c1/seccomp',
};

function render(changes: Partial<ContainerSpec> = {}, input: Partial<LxcConfigInput> = {}): string[] {
  return renderLxcConfig({ spec: { ...spec, ...changes }, host, files, limits: [], cpuset: undefined, ...input })
    .trimEnd()
    .split('\n');
}

test('a default unprivileged container gets the full base configuration', () => {
  expect(render()).toEqual([
    'lxc.console.logfile = /log/c1/console.log',
    'lxc.console.size = auto',
    'lxc.console.rotate = 1',
    'lxc.mount.auto = proc:rw sys:rw cgroup:mixed',
    'lxc.autodev = 1',
    'lxc.pty.max = 1024',
    'lxc.tty.max = 0',
    'lxc.arch = linux64',
    'lxc.uts.name = c1',
    'lxc.mount.entry = /dev/fuse dev/fuse none bind,create=file,optional 0 0',
    'lxc.mount.entry = /sys/kernel/debug sys/kernel/debug none rbind,create=dir,optional 0 0',
    'lxc.mount.entry = /dev/mqueue dev/mqueue none rbind,create=dir,optional 0 0',
    'lxc.hook.version = 1',
    'lxc.hook.start-host = /lib/incus-sidecar hook /run/incus c1 start',
    'lxc.hook.stop = /lib/incus-sidecar hook /run/incus c1 drain',
    'lxc.hook.post-stop = /lib/incus-sidecar hook /run/incus c1 stop',
    'lxc.apparmor.profile = unconfined',
    'lxc.seccomp.profile = /run/incus/c1/seccomp',
    'lxc.cgroup.devices.deny = a',
    ...ALLOWED_DEVICES.map((rule) => `lxc.cgroup.devices.allow = ${rule}`),
    'lxc.idmap = u 0 1000000 65536',
    'lxc.idmap = g 0 1000000 65536',
    'lxc.rootfs.path = dir:/pool/c1/rootfs',
    'lxc.rootfs.options = idmap=container',
  ]);
});

describe('what single settings add', () => {
  test('a privileged container drops capabilities, has few devices and no ID map', () => {
    const lines = render({ privileged: true, idmap: [] });
    expect(lines).toContain('lxc.cap.drop = sys_time sys_module sys_rawio mac_admin mac_override');
    expect(lines).toContain('lxc.mount.auto = proc:mixed sys:mixed cgroup:mixed');
    expect(lines).toContain('lxc.mount.entry = mqueue dev/mqueue mqueue rw,relatime,create=dir,optional 0 0');
    expect(lines).toContain('lxc.cgroup.devices.deny = a');
    expect(lines.filter((line) => line.startsWith('lxc.idmap') || line.startsWith('lxc.rootfs.options'))).toEqual([]);
  });

  test('a cgroup 2 host gets its own keys and mount option', () => {
    const cgroups = { kind: 'unified', controllers: new Map([['memory', v2] as const, ['cpuset', v2] as const]) } as const;
    const limits = [{ controller: 'memory', file: 'memory.max', value: '1000' }];
    const lines = render({ privileged: true, idmap: [] }, { host: { ...host, cgroups }, limits, cpuset: '0,2' });
    expect(lines).toContain('lxc.mount.auto = proc:mixed sys:mixed cgroup:rw:force');
    expect(lines).toContain('lxc.cgroup2.memory.max = 1000');
    expect(lines).toContain('lxc.cgroup2.cpuset.cpus = 0,2');
    expect(lines).toContain('lxc.cgroup2.devices.deny = a');
  });

  test('an unprivileged container has a device allow-list under cgroup 2', () => {
    const cgroups = { kind: 'unified', controllers: new Map() } as const;
    expect(
      render({}, { host: { ...host, cgroups }, mountedDevices: ['c 10:232 rwm'] }).filter((line) => line.includes('.devices.')),
    ).toEqual([
      'lxc.cgroup2.devices.deny = a',
      ...[...ALLOWED_DEVICES, 'c 10:232 rwm'].map((rule) => `lxc.cgroup2.devices.allow = ${rule}`),
    ]);
  });

  test('a line break in a key or a value is refused', () => {
    for (const changes of [{ config: { 'linux.sysctl.a\nlxc.hook.stop': 'b' } }, { init: { environment: { A: 'b\nlxc.hook.stop = c' } } }])
      expect(() => render(changes)).toThrow("control characters aren't allowed");
  });

  test('each environment variable of init gets a line', () => {
    const lines = render({ init: { environment: { B: 'x y', A: '1' } } });
    expect(lines).toEqual(expect.arrayContaining(['lxc.environment = A=1', 'lxc.environment = B=x y']));
  });

  test.each([
    [{ 'limits.kernel.nofile': '1024:2048' }, ['lxc.prlimit.nofile = 1024:2048']],
    [{ 'linux.sysctl.net.ipv4.ip_forward': '1' }, ['lxc.sysctl.net.ipv4.ip_forward = 1']],
    [{ 'security.nesting': 'true' }, ['lxc.mount.entry = proc dev/.lxc/proc proc create=dir,optional 0 0']],
    [{ 'raw.lxc': 'lxc.signal.halt = SIGINT\n' }, ['lxc.signal.halt = SIGINT']],
  ])('%j', (config: Record<string, string>, expected) => {
    expect(render({ config })).toEqual(expect.arrayContaining(expected));
  });

  test('AppArmor: a generated profile that lets an unprivileged container mount', () => {
    const lines = render({}, { host: { ...host, apparmorProfile: 'generated' } });
    expect(lines).toEqual(expect.arrayContaining(['lxc.apparmor.profile = generated', 'lxc.apparmor.allow_nesting = 1']));
  });

  test('AppArmor: each line of raw.apparmor is a rule, and no empty line clears the earlier ones', () => {
    const config = { 'raw.apparmor': 'mount fstype=nfs,\n\nlxc.cap.drop =' };
    const lines = render({ config }, { host: { ...host, apparmorProfile: 'generated' } });
    expect(lines.filter((line) => line.includes('apparmor.raw'))).toEqual([
      'lxc.apparmor.raw = mount fstype=nfs,',
      'lxc.apparmor.raw = lxc.cap.drop =',
    ]);
  });

  test('the files of lxcfs are mounted over those of the kernel', () => {
    const lines = render({}, { host: { ...host, lxcfs: { mountPoint: '/var/lib/lxcfs', entries: ['proc/meminfo'] } } });
    expect(lines).toContain('lxc.mount.entry = /var/lib/lxcfs/proc/meminfo proc/meminfo none bind,optional 0 0');
  });

  test('a NIC gets its bridge, MTU and routes for each address family', () => {
    const lines = render({ nics: [nic, { ...nic, kind: 'p2p', parent: undefined, mtu: 1400, routes: ['10.1.0.0/24', 'fd00::/64'] }] });
    expect(lines.filter((line) => line.startsWith('lxc.net.0'))).toEqual([
      'lxc.net.0.type = veth',
      'lxc.net.0.flags = up',
      'lxc.net.0.link = br0',
      'lxc.net.0.veth.pair = veth1',
      'lxc.net.0.name = eth0',
      'lxc.net.0.hwaddr = 00:16:3e:00:00:01',
    ]);
    expect(lines).toEqual(
      expect.arrayContaining(['lxc.net.1.mtu = 1400', 'lxc.net.1.veth.ipv4.route = 10.1.0.0/24', 'lxc.net.1.veth.ipv6.route = fd00::/64']),
    );
    expect(lines.some((line) => line.startsWith('lxc.net.1.link'))).toBe(false);
  });

  test('a path with blanks and quotes reaches the hook as one word', () => {
    const lines = render({}, { files: { ...files, runDir: "/a b/it's" } });
    expect(lines).toContain(`lxc.hook.post-stop = /lib/incus-sidecar hook '/a b/it'\\''s' c1 stop`);
  });
});

describe('mounts', () => {
  test.each([
    [{}, '/src mnt/d none rbind,create=dir 0 0'],
    [{ readonly: true, idmapped: true, isFile: true }, '/src mnt/d none rbind,create=file 0 0'],
    [{ recursive: true, options: ['rslave', 'optional'] }, '/src mnt/d none rbind,create=dir,optional 0 0'],
    [{ source: '/a b\\c', target: '/x\ty' }, '/a\\040b\\134c x\\011y none rbind,create=dir 0 0'],
  ])('%j', (changes, expected) => {
    expect(mountEntry({ ...mount, ...changes })).toBe(expected);
  });
});

describe('input that is refused', () => {
  test.each([
    [{ init: { environment: { A: 'x\nlxc.hook.start-host = /bin/evil' } } }],
    [{ config: { 'linux.sysctl.a': '1\rb' } }],
    [{ nics: [{ ...nic, name: 'eth0\nlxc.x = y' }] }],
    [{ rootfsPath: '/x\n' }],
  ])('line breaks in %j', (changes) => {
    expect(() => render(changes)).toThrow("control characters aren't allowed");
  });

  test.each([
    ['lxc.log.file = /x', 'Setting lxc.logfile is not allowed'],
    ['  LXC.EPHEMERAL=1', 'Setting lxc.ephemeral is not allowed'],
    ['lxc.net.0.link = br0', 'Only interface-specific ipv4/ipv6 lxc.net. keys are allowed'],
    ['lxc.prlimit.nofile = 1', 'Process limits should be set via'],
    ['nonsense', 'Invalid raw.lxc line: nonsense'],
  ])('raw.lxc %j', (raw, message) => {
    expect(() => validateRawLxc(raw)).toThrow(message);
  });

  test.each(['# comment\n\nlxc.net.0.ipv4.address = 10.0.0.2/24', 'lxc.cgroup.memory.x=1'])('raw.lxc %j is fine', (raw) => {
    expect(() => validateRawLxc(raw)).not.toThrow();
  });
});

test.each([
  ['x86_64', 'linux64'],
  ['i686', 'linux32'],
  ['armv7l', 'linux32'],
  ['aarch64', 'linux64'],
])('personality of %s', (architecture, expected) => {
  expect(personalityName(architecture)).toBe(expected);
});
