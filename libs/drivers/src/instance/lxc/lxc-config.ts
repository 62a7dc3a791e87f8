import { invalid } from '@incus/base/fault.js';
import { parseMountOptions } from '@incus/api/devices/mount-options.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { ContainerSpec, InitSpec } from '../spec/instance-spec.js';
import { rawRules } from '../../host/kernel/apparmor.js';
import { single } from '../nics/routed-addresses.js';
import type { IdRange } from '../spec/id-range.js';
import { kernelParent } from '../spec/device-changes.js';
import type { NicSpec, RoutedAddresses } from '../spec/nic.js';
import type { MountSpec } from '../spec/mount.js';
import type { CgroupLayout } from '../../host/kernel/cgroup.js';
import type { CgroupSetting } from './lxc-limits.js';
import { INIT_PATH } from './application-files.js';
import { asksForFilter } from './seccomp-profile.js';
import { outputLimits } from './output-log.js';
import { hostnameOf } from './application-names.js';
import { needsHostSysfs, sharedNetworkLines } from './shared-network.js';
import { bpffsArguments, delegatesBpf } from './bpf-delegation.js';

/** The facts about the host that the configuration depends on. They are passed in, so that rendering is pure. */
export interface LxcHost {
  readonly cgroups: Pick<CgroupLayout, 'kind' | 'controllers'>;
  /** Kernel interfaces of the host that exist and are shown inside, with whether each is a directory. */
  readonly shownPaths: ReadonlyMap<string, boolean>;
  /** A running lxcfs, whose files show the container's limits instead of the host's figures; undefined without. */
  readonly lxcfs: Lxcfs | undefined;
  /** The command that mounts the host's NVIDIA libraries, for a container that wants them. */
  readonly nvidiaHook?: string;
  /** The AppArmor label of the container; undefined without AppArmor. */
  readonly apparmorProfile?: string | undefined;
  /** System calls that the container's AppArmor profile cannot check. */
  readonly hiddenCalls?: readonly string[];
  /** Containers with a user namespace mount a binfmt_misc of their own (Linux 6.7). */
  readonly binfmtNamespaced: boolean;
  /** Whether the kernel has Multipath TCP. */
  readonly hasMptcp?: boolean;
}

/** Where lxcfs is mounted, and what it has: paths below that, the same as below the container's root. */
export interface Lxcfs {
  readonly mountPoint: string;
  readonly entries: readonly string[];
}

/** Files this start uses; all absolute. */
export interface LxcFiles {
  readonly sidecarPath: string;
  readonly runDir: string;
  readonly consoleLogFile: string;
  /** Undefined when the container has no system call policy. */
  readonly seccompProfile: string | undefined;
  /** Holds the `stageCommand` of the spec, whose words have line breaks. */
  readonly stageScript?: string;
}

export interface LxcConfigInput {
  readonly spec: ContainerSpec;
  readonly host: LxcHost;
  readonly files: LxcFiles;
  readonly limits: readonly CgroupSetting[];
  /** The commands that set up the host side of each NIC, by device; see `hostCommands`. */
  readonly hostCommands?: ReadonlyMap<string, readonly string[]>;
  /** For an application container: see `dhcpCommand`. */
  readonly networkCommand?: readonly string[] | undefined;
  /** For an application container: see stamps.c. */
  readonly stampsCommand?: readonly string[] | undefined;
  /** For an application container without a terminal: see output.c. */
  readonly outputCommand?: readonly string[] | undefined;
  /** See `mountedDeviceRules`. */
  readonly mountedDevices?: readonly string[];
  /** `0,2-3`; undefined leaves the container all CPUs. */
  readonly cpuset: string | undefined;
}

/** Shown inside where they exist; `dev/mqueue` too, unless privileged containers mount their own. */
export const SHOWN_PATHS = [
  '/dev/fuse',
  '/dev/net/tun',
  '/dev/mqueue',
  '/proc/sys/fs/binfmt_misc',
  '/sys/firmware/efi/efivars',
  '/sys/fs/fuse/connections',
  '/sys/fs/pstore',
  '/sys/kernel/config',
  '/sys/kernel/debug',
  '/sys/kernel/security',
  '/sys/kernel/tracing',
] as const;

/** Devices of every container. An unprivileged one cannot create device nodes, but its files may hold some. */
export const ALLOWED_DEVICES: readonly string[] = [
  ...['b *:* m', 'c *:* m'], // any node may be created, none used
  ...['c 136:* rwm', 'c 1:3 rwm', 'c 1:5 rwm', 'c 1:7 rwm', 'c 1:8 rwm', 'c 1:9 rwm'], // pts, null, zero, full, random, urandom
  ...['c 5:0 rwm', 'c 5:1 rwm', 'c 5:2 rwm', 'c 10:229 rwm', 'c 10:200 rwm'], // tty, console, ptmx, fuse, tun
];

/** The `devices` cgroup rules for the additional device nodes of a container. */
export const nodeRules = (mounts: readonly MountSpec[]): string[] =>
  mounts.flatMap(({ made }) => (made?.kind === 'node' ? [`${made.type} ${made.major}:${made.minor} rwm`] : []));

type Line = readonly [key: string, value: string];

/**
 * The configuration LXC starts a container from. Pure: the same input gives the same text.
 * @throws Fault `invalid` for values that would end a line and start another option.
 */
export function renderLxcConfig(input: LxcConfigInput): string {
  const { spec, host, files } = input;
  const lines: Line[] = [
    ...consoleLines(input),
    ...baseLines(spec, host),
    ...hookLines(input),
    ...bpffsLines(spec, files),
    ...securityLines(spec, host, files),
    ...deviceLines(input),
    ...idmapLines(spec.idmap),
    ...initLines(spec.init),
    ...applicationLines(input),
    ...limitLines(input),
    ...rootLines(spec),
    ...spec.mounts.flatMap((mount): Line[] => (mount.shadowed === true ? [] : [['lxc.mount.entry', mountEntry(mount)]])),
    ...spec.nics.flatMap((nic, index) => nicLines(nic, index, files, input.hostCommands?.get(nic.device) ?? [])),
    ...(spec.nics.length === 0 && spec.init.application !== undefined && spec.sharedNetwork === undefined ? LOOPBACK_ONLY : []),
    ...sharedNetworkLines(spec),
  ];
  const last: Line[] = files.stageScript === undefined ? [] : [['lxc.hook.pre-start', `sh ${shellWord(files.stageScript)}`]];
  return `${textOf(lines)}${rawLines(spec)}${textOf(last)}`;
}

const textOf = (lines: readonly Line[]): string =>
  lines.map(([key, value]) => `${oneLine('a key', key)} = ${oneLine(key, value)}\n`).join('');

/** A line break inside a value would let it set any other option, hooks on the host included. */
function oneLine(key: string, value: string): string {
  if (/[\0-\x08\x0a-\x1f\x7f]/.test(value)) throw invalid(`Invalid value for ${key}: control characters aren't allowed`);
  return value;
}

function consoleLines({ spec: { init, config }, files, outputCommand }: LxcConfigInput): Line[] {
  if (outputCommand !== undefined) return [['lxc.hook.start-host', outputCommand.map(shellWord).join(' ')]];
  const isApplication = init.application !== undefined;
  return [
    // Written as it comes, kept to this size (`auto` is 128 KiB) and one older file: readable without asking the monitor.
    ['lxc.console.logfile', files.consoleLogFile],
    ['lxc.console.size', isApplication ? String(outputLimits(config).fileBytes) : 'auto'],
    ['lxc.console.rotate', '1'],
  ];
}

function baseLines(spec: ContainerSpec, host: LxcHost): Line[] {
  const lines: Line[] = [
    ['lxc.mount.auto', autoMounts(spec, host)],
    ['lxc.autodev', '1'],
    ['lxc.pty.max', '1024'],
    ['lxc.tty.max', '0'],
    ['lxc.arch', personalityName(spec.architecture)],
    ['lxc.uts.name', hostnameOf(spec)],
  ];
  const entry = (value: string): void => void lines.push(['lxc.mount.entry', value]);
  if (needsHostSysfs(spec)) entry('/sys sys none rbind,ro,create=dir 0 0');
  if (spec.privileged) entry('mqueue dev/mqueue mqueue rw,relatime,create=dir,optional 0 0');
  for (const [path, isDirectory] of host.shownPaths) {
    if (path === '/dev/mqueue' && spec.privileged) continue;
    if (path === '/proc/sys/fs/binfmt_misc' && !spec.privileged && host.binfmtNamespaced) continue;
    entry(`${path} ${path.slice(1)} none ${isDirectory ? 'rbind,create=dir' : 'bind,create=file'},optional 0 0`);
  }
  if (isTrue(spec.config['security.nesting'])) {
    // The kernel lets a nested container mount these only where the outer one has them uncovered.
    entry('proc dev/.lxc/proc proc create=dir,optional 0 0');
    entry('sys dev/.lxc/sys sysfs create=dir,optional 0 0');
  }
  if (host.nvidiaHook !== undefined) lines.push(['lxc.hook.mount', host.nvidiaHook]);
  for (const name of host.lxcfs?.entries ?? []) entry(`${host.lxcfs?.mountPoint}/${name} ${name} none bind,optional 0 0`);
  return lines;
}

function autoMounts(spec: ContainerSpec, host: LxcHost): string {
  const kernel = spec.privileged ? 'proc:mixed sys:mixed' : needsHostSysfs(spec) ? 'proc:rw' : 'proc:rw sys:rw';
  if (host.cgroups.kind === 'unified') return `${kernel} cgroup:rw:force`;
  // Without `force`, LXC leaves this mount to the container. Java and others read their limits there.
  const cannotMount = spec.init.application?.hasInit !== undefined && spec.init.application.capabilities?.includes('sys_admin') === false;
  return `${kernel} ${cannotMount && !needsHostSysfs(spec) ? 'cgroup:ro:force' : 'cgroup:mixed'}`;
}

function hookLines({ spec, files }: LxcConfigInput): Line[] {
  const call = `${shellWord(files.sidecarPath)} hook ${shellWord(files.runDir)} ${shellWord(spec.key)}`;
  return [
    ['lxc.hook.version', '1'],
    ['lxc.hook.start-host', `${call} start`],
    ['lxc.hook.stop', `${call} drain`],
    ['lxc.hook.post-stop', `${call} stop`],
  ];
}

/** In the instance's run directory. LXC logs only the exit status of a hook. */
export const BPFFS_ERRORS = 'bpffs.errors';

/** A privileged container needs no tokens, and the kernel gives it none. */
function bpffsLines({ config, privileged, key }: ContainerSpec, files: LxcFiles): Line[] {
  if (privileged || !delegatesBpf(config)) return [];
  const call = [files.sidecarPath, 'bpffs', ...bpffsArguments(config)].map(shellWord).join(' ');
  return [['lxc.hook.start-host', `${call} 2>${shellWord(`${files.runDir}/${key}/${BPFFS_ERRORS}`)}`]];
}

/** LXC gives hooks to a shell. */
const shellWord = (text: string): string => (/^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** A privileged container must not use these capabilities against the host. */
export const PRIVILEGED_DROPS: readonly string[] = ['sys_time', 'sys_module', 'sys_rawio', 'mac_admin', 'mac_override'];

const hasOwnNetwork = (spec: ContainerSpec): boolean => spec.sharedNetwork === undefined && !hasRawKey(spec, /^lxc\.namespace\./);

function securityLines(spec: ContainerSpec, host: LxcHost, files: LxcFiles): Line[] {
  const lines: Line[] = [];
  if (spec.privileged) lines.push(['lxc.cap.drop', PRIVILEGED_DROPS.join(' ')]);
  if (host.apparmorProfile !== undefined) {
    lines.push(['lxc.apparmor.profile', host.apparmorProfile]);
    // With this line LXC mounts an uncovered /proc and /sys, which sandboxes in the container need to mount their own.
    if (!spec.privileged || isTrue(spec.config['security.nesting'])) lines.push(['lxc.apparmor.allow_nesting', '1']);
    // raw.lxc can ask for LXC's own profile.
    if (host.apparmorProfile === 'generated') for (const rule of rawRules(spec.config)) lines.push(['lxc.apparmor.raw', rule.trim()]);
  } else {
    lines.push(['lxc.apparmor.profile', 'unconfined']);
  }
  if (files.seccompProfile !== undefined) lines.push(['lxc.seccomp.profile', files.seccompProfile]);
  // Otherwise LXC skips the filter, in silence, if the daemon has one.
  if (asksForFilter(spec.config)) lines.push(['lxc.seccomp.allow_nesting', '1']);
  // CRIU cannot save such a socket. Go listens with one since 1.24, and falls back to TCP.
  if (host.hasMptcp === true && isTrue(spec.config['migration.stateful']) && hasOwnNetwork(spec))
    lines.push(['lxc.sysctl.net.mptcp.enabled', '0']);
  for (const [key, value] of sortedWithPrefix(spec.config, 'linux.sysctl.')) lines.push([`lxc.sysctl.${key}`, value]);
  for (const [key, value] of sortedWithPrefix(spec.config, 'limits.kernel.')) lines.push([`lxc.prlimit.${key}`, value]);
  return lines;
}

function deviceLines({ spec, host, mountedDevices = [] }: LxcConfigInput): Line[] {
  const version = host.cgroups.controllers.get('devices')?.version;
  // In cgroup 2, device access is a BPF program attached to the cgroup, not a listed controller.
  if (version === undefined && host.cgroups.kind !== 'unified') return [];
  const prefix = version === 'v1' ? 'lxc.cgroup.devices' : 'lxc.cgroup2.devices';
  return [
    [`${prefix}.deny`, 'a'],
    ...[...ALLOWED_DEVICES, ...nodeRules(spec.mounts), ...mountedDevices].map((device): Line => [`${prefix}.allow`, device]),
  ];
}

function idmapLines(ranges: readonly IdRange[]): Line[] {
  return ranges.flatMap(({ kind, containerId, hostId, count }): Line[] => {
    const range = `${containerId} ${hostId} ${count}`;
    const lines: Line[] = [];
    if (kind !== 'gid') lines.push(['lxc.idmap', `u ${range}`]);
    if (kind !== 'uid') lines.push(['lxc.idmap', `g ${range}`]);
    return lines;
  });
}

function initLines({ environment }: InitSpec): Line[] {
  return sortedWithPrefix(environment, '').map(([key, value]): Line => ['lxc.environment', `${key}=${value}`]);
}

function applicationLines({ spec, networkCommand, stampsCommand }: LxcConfigInput): Line[] {
  if (spec.init.application === undefined) return [];
  return [
    ['lxc.init.cmd', `${INIT_PATH} init`],
    ...[stampsCommand, networkCommand].flatMap((words): Line[] => (words ? [['lxc.hook.start-host', words.map(shellWord).join(' ')]] : [])),
    ...(spec.init.application.shmBytes === undefined ? [SHARED_MEMORY] : []),
  ];
}

const SHARED_MEMORY: Line = ['lxc.mount.entry', 'shm dev/shm tmpfs rw,nosuid,nodev,mode=1777,create=dir 0 0'];

function limitLines({ host, limits, cpuset }: LxcConfigInput): Line[] {
  const prefix = (controller: string): string =>
    host.cgroups.controllers.get(controller)?.version === 'v1' ? 'lxc.cgroup' : 'lxc.cgroup2';
  const lines = limits.map(({ controller, file, value }): Line => [`${prefix(controller)}.${file}`, value]);
  if (cpuset !== undefined && host.cgroups.controllers.has('cpuset')) lines.push([`${prefix('cpuset')}.cpuset.cpus`, cpuset]);
  return lines;
}

/** A staged root has its options. LXC's remount for `ro` would also change the mode of access times, which the kernel has locked. */
function rootLines(spec: ContainerSpec): Line[] {
  const lines: Line[] = [['lxc.rootfs.path', `dir:${spec.rootfsPath}`]];
  if (spec.isRootStaged === true) return lines;
  const { flags } = parseMountOptions([...(spec.rootOptions ?? []), ...(spec.rootReadonly ? ['ro'] : [])]);
  const options = [...flags, ...(spec.privileged ? [] : ['idmap=container'])];
  return options.length === 0 ? lines : [...lines, ['lxc.rootfs.options', options.join(',')]];
}

/** One line of LXC's fstab syntax. A staged source has its flags, its ID map and the mounts below it already. */
export function mountEntry(mount: MountSpec): string {
  const options = [
    'rbind',
    mount.isFile ? 'create=file' : 'create=dir',
    ...(parseMountOptions(mount.options).isOptional ? ['optional'] : []),
  ];
  return `${fstabWord(mount.source)} ${fstabWord(mount.target.replace(/^\/+/, ''))} none ${options.join(',')} 0 0`;
}

const FSTAB_ESCAPES: Readonly<Record<string, string>> = { ' ': '\\040', '\t': '\\011', '\n': '\\012', '\\': '\\134' };

const fstabWord = (path: string): string => path.replace(/[ \t\n\\]/g, (character) => FSTAB_ESCAPES[character] ?? character);

/** LXC brings `lo` up together with a NIC. An application has no init system that would do so without one. */
const LOOPBACK_ONLY: readonly Line[] = [
  ['lxc.net.0.type', 'empty'],
  ['lxc.net.0.flags', 'up'],
];

function nicLines(nic: NicSpec, index: number, files: LxcFiles, commands: readonly string[]): Line[] {
  const line = (key: string, value: string): Line => [`lxc.net.${index}.${key}`, value];
  // The routes of a bridged NIC go through the bridge, which LXC cannot set up.
  const own = nic.parent === undefined ? nic.routes : [];
  // See `hostMtuCommands`.
  const link = nic.hostMtu === undefined ? kernelParent(nic) : undefined;
  const routes = (version: 4 | 6): string => own.filter((route) => route.includes(':') === (version === 6)).join(',');
  return [
    line('type', LXC_TYPES[nic.kind]),
    line('flags', 'up'),
    ...(link === undefined ? [] : [line('link', link)]),
    ...kindLines(nic).map(([key, value]) => line(key, value)),
    line('name', nic.name),
    // Those of the parent stay.
    ...(nic.hwaddr === '' ? [] : [line('hwaddr', nic.hwaddr)]),
    ...(nic.mtu === undefined ? [] : [line('mtu', String(nic.mtu))]),
    ...(routes(4) === '' ? [] : [line('veth.ipv4.route', routes(4))]),
    ...(routes(6) === '' ? [] : [line('veth.ipv6.route', routes(6))]),
    ...(nic.routed === undefined ? [] : innerAddresses(nic.routed).map(([key, value]) => line(key, value))),
    ...upLines(nic, commands, files).map(([key, value]) => line(key, value)),
  ];
}

const LXC_TYPES: Readonly<Record<NicSpec['kind'], string>> = {
  ...{ bridged: 'veth', p2p: 'veth', routed: 'veth' },
  ...{ macvlan: 'macvlan', ipvlan: 'ipvlan', physical: 'phys' },
};

function kindLines({ kind, mode, hostName }: NicSpec): Line[] {
  if (kind === 'physical') return [];
  if (kind === 'macvlan') return [['macvlan.mode', mode ?? 'bridge']];
  if (kind !== 'ipvlan') return [['veth.pair', hostName]];
  return [
    ['ipvlan.mode', mode ?? 'l3s'],
    ['ipvlan.isolation', 'bridge'],
  ];
}

/** A routed address has no neighbours in its subnet, and so no broadcast address. */
const innerAddresses = ({ addresses, gateways }: RoutedAddresses): Line[] => [
  ...addresses.map(
    (address): Line =>
      address.includes(':') ? ['ipv6.address', single(address)] : ['ipv4.address', single(address).replace(/\/32$/, '/32 0.0.0.0')],
  ),
  ...gateways.map(({ family, via }): Line => [`ipv${family}.gateway`, via ?? 'dev']),
];

/** The script that LXC runs after it creates the host side and before the container runs. LXC appends its own arguments. */
function upLines({ isolated, hairpin, hostName }: NicSpec, commands: readonly string[], files: LxcFiles): Line[] {
  const flags = [...(isolated === true ? ['isolated'] : []), ...(hairpin === true ? ['hairpin_mode'] : [])];
  const port = flags.length === 0 ? [] : [`${shellWord(files.sidecarPath)} port ${shellWord(hostName)} ${flags.join(' ')}`];
  if (commands.length === 0) return port.map((command): Line => ['script.up', command]);
  return [['script.up', `sh -c ${shellWord([...commands, ...port].join(' && '))} up`]];
}

/** Name LXC knows for an architecture; only whether it is 32 bit matters to it. */
export function personalityName(architecture: string): string {
  return /^(i\d86|armv[67]l?|armv8l|mips|ppc|riscv32)$/.test(architecture) ? 'linux32' : 'linux64';
}

function sortedWithPrefix(config: Readonly<Record<string, string>>, prefix: string): (readonly [string, string])[] {
  return Object.entries(config)
    .filter(([key]) => key.startsWith(prefix) && key.length > prefix.length)
    .map(([key, value]): readonly [string, string] => [key.slice(prefix.length), value])
    .sort(([a], [b]) => (a < b ? -1 : 1));
}

const RAW_FORBIDDEN: ReadonlyMap<string, string> = new Map([
  ['lxc.logfile', 'lxc.logfile'],
  ['lxc.log.file', 'lxc.logfile'],
  ['lxc.syslog', 'lxc.log.syslog'],
  ['lxc.log.syslog', 'lxc.log.syslog'],
  ['lxc.ephemeral', 'lxc.ephemeral'],
]);

/** Keys and values of a `raw.lxc` text. @throws Fault `invalid` for lines that are not assignments. */
export function parseRawLxc(raw: string): (readonly [key: string, value: string])[] {
  const entries: (readonly [string, string])[] = [];
  for (const line of raw.split('\n')) {
    const trimmed = line.replace(/^[\t ]+/, '');
    if (trimmed === '' || trimmed.startsWith('#')) continue;
    const at = trimmed.indexOf('=');
    if (at < 0) throw invalid(`Invalid raw.lxc line: ${trimmed}`);
    entries.push([trimmed.slice(0, at).trim().toLowerCase(), trimmed.slice(at + 1).trim()]);
  }
  return entries;
}

export const hasRawKey = ({ config }: Pick<ContainerSpec, 'config'>, keys: RegExp): boolean =>
  parseRawLxc(config['raw.lxc'] ?? '').some(([key]) => keys.test(key));

/** The words of `lxc.rootfs.options` in `raw.lxc`. */
export const rawRootOptions = ({ config }: Pick<ContainerSpec, 'config'>): string[] =>
  parseRawLxc(config['raw.lxc'] ?? '').flatMap(([key, value]) => (key === 'lxc.rootfs.options' ? value.split(',') : []));

/** Refuses keys that would take the container out of the daemon's control. @throws Fault `invalid` */
export function validateRawLxc(raw: string): void {
  for (const [key] of parseRawLxc(raw)) {
    const forbidden = RAW_FORBIDDEN.get(key);
    if (forbidden !== undefined) throw invalid(`Setting ${forbidden} is not allowed`);
    if (key.startsWith('lxc.prlimit.')) {
      throw invalid('Process limits should be set via "limits.kernel.[limit name]" and not directly via "lxc.prlimit.[limit name]"');
    }
    if (!key.startsWith('lxc.net.')) continue;
    const fields = key.split('.');
    const allowed = fields.length === 5 && /^ipv[46]$/.test(fields[3] ?? '') && /^(address|gateway)$/.test(fields[4] ?? '');
    if (!allowed) throw invalid('Only interface-specific ipv4/ipv6 lxc.net. keys are allowed');
  }
}

function rawLines({ config, isRootStaged }: ContainerSpec): string {
  const raw = config['raw.lxc'] ?? '';
  if (raw === '') return '';
  validateRawLxc(raw);
  return `${(isRootStaged === true ? raw.replace(/^[\t ]*lxc\.rootfs\.options[\t ]*=.*$/gim, '') : raw).trimEnd()}\n`;
}
