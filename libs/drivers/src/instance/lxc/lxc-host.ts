import { release, totalmem, uptime } from 'node:os';
import { parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import { messageOf } from '@incus/base/fault.js';
import { ifInstalled, ifPresent, isPresent } from '../../host/files/if-present.js';
import { detectCgroups, type CgroupLayout } from '../../host/kernel/cgroup.js';
import { type NumaNodes, readNumaNodes } from '../../host/resources/numa-nodes.js';
import { run } from '../../host/programs/process.js';
import { readFileSync } from '../../host/lanes/blocking.js';
import { readdir, readFile, stat } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { mountOf, mountTable } from '../../host/lanes/mount-table.js';
import { SHOWN_PATHS, type Lxcfs, type LxcHost } from './lxc-config.js';

/** Facts about this host that do not change while the daemon runs. */
export interface HostFacts extends LxcHost {
  readonly cgroups: CgroupLayout;
  readonly memoryBytes: number;
  /** CPUs that containers may run on. */
  readonly onlineCpus: readonly number[];
  readonly numaNodes: NumaNodes;
  /** When the kernel started, in milliseconds since the epoch. Looked up once, so that start times do not flicker. */
  readonly bootedAtMs: number;
}

const LXCFS_MOUNTS = ['/var/lib/incus-lxcfs', '/var/lib/lxcfs'];

export async function lookAtHost(): Promise<HostFacts> {
  const shown = await Promise.all(
    SHOWN_PATHS.map(async (path) => {
      // A best-effort probe: these mounts are optional, and an automount such as binfmt_misc may fail in many ways.
      const found = await stat(path).catch(() => undefined);
      return found === undefined ? undefined : ([path, found.isDirectory()] as const);
    }),
  );
  return {
    cgroups: await detectCgroups(),
    shownPaths: new Map(shown.filter((entry) => entry !== undefined)),
    // Each start looks for it.
    lxcfs: undefined,
    binfmtNamespaced: kernelAtLeast(release(), 6, 7),
    hasMptcp: await isPresent('/proc/sys/net/mptcp/enabled'),
    memoryBytes: totalmem(),
    onlineCpus: parseNumberRanges((await readFile('/sys/devices/system/cpu/online', 'utf8')).trim()),
    numaNodes: await readNumaNodes(),
    bootedAtMs: Date.now() - uptime() * 1000,
  };
}

/** Most hosts have no lxcfs, or have it at one of the places. A link may hide which. */
function lxcfsPlaces(): readonly string[] {
  const mounted = mountTable().filter(({ type }) => type === 'fuse.lxcfs');
  const named = LXCFS_MOUNTS.filter((place) => mountOf(place)?.mountPoint === place);
  return mounted.every(({ mountPoint }) => named.includes(mountPoint)) ? named : LXCFS_MOUNTS;
}

/** The first of the places where lxcfs is mounted. */
export async function findLxcfs(mountPoints: readonly string[] = lxcfsPlaces()): Promise<Lxcfs | undefined> {
  for (const mountPoint of mountPoints) {
    // A best-effort probe: a dead lxcfs answers ENOTCONN, and containers start without it.
    const files = await readdir(`${mountPoint}/proc`).catch((error: unknown) => {
      if (isLaneFault(error)) throw error;
      return undefined;
    });
    if (files === undefined) continue;
    const cpu = 'sys/devices/system/cpu';
    const cpuFiles = (await ifPresent(readdir(`${mountPoint}/${cpu}`))) ?? [];
    // A complete directory replaces the kernel's; an older lxcfs has only the files that differ.
    const cpuEntries = cpuFiles.includes('uevent') ? [cpu] : cpuFiles.map((name) => `${cpu}/${name}`);
    return { mountPoint, entries: [...files.map((name) => `proc/${name}`), ...cpuEntries] };
  }
  return undefined;
}

/** @param kernelRelease As `uname -r` gives it. */
export function kernelAtLeast(kernelRelease: string, major: number, minor: number): boolean {
  const [, foundMajor, foundMinor] = /^(\d+)\.(\d+)/.exec(kernelRelease) ?? [];
  return Number(foundMajor) > major || (Number(foundMajor) === major && Number(foundMinor) >= minor);
}

/** Why system calls cannot be intercepted here. As in Incus, containers then start without it: an outer container may intercept them. */
export function lackOfInterception(): string | undefined {
  if (!/^\s*0\s+0\s+4294967295$/m.test(readFileSync('/proc/self/uid_map', 'utf8'))) return 'incusd runs in an unprivileged container';
  // That filter may have a listener, and the kernel allows a process only one.
  if (!/^Seccomp:\s+0$/m.test(readFileSync('/proc/self/status', 'utf8'))) return 'incusd runs under a seccomp filter';
  return undefined;
}

/** What LXC 5 and newer can do; older ones are refused as a whole. */
export const LXC_FEATURES = [
  'cgroup2',
  'core_scheduling',
  'devpts_fd',
  'idmapped_mounts_v2',
  'mount_injection_file',
  'network_gateway_device_route',
  'network_ipvlan',
  'network_l2proxy',
  'network_phys_macvlan_mtu',
  'network_veth_router',
  'pidfd',
  'seccomp_allow_deny_syntax',
  'seccomp_notify',
  'seccomp_proxy_send_notify_fd',
] as const;

/** @returns the version of the installed tools, or why they cannot be used. */
export async function lxcVersion(): Promise<{ readonly version: string; readonly reason: string }> {
  const result = await ifInstalled(run(['lxc-start', '--version'])).catch((error: unknown) => ({
    exitCode: 1,
    stdout: '',
    stderr: messageOf(error),
  }));
  if (result === undefined) return { version: '', reason: 'LXC is not installed (lxc-start not found)' };
  if (result.exitCode !== 0) return { version: '', reason: `lxc-start does not work: ${result.stderr.trim()}` };
  const version = result.stdout.trim();
  const reason = Number.parseInt(version, 10) >= 5 ? '' : `LXC ${version} is too old: 5.0 or newer is needed`;
  return { version, reason };
}
