/** Why the memory of a container cannot be saved. Each text follows a colon. */
import { setTimeout as pause } from 'node:timers/promises';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { mountPointsBelow } from '../../../host/disks/mount.js';
import { readGroup } from '../../../host/kernel/cgroup.js';
import { readKernelFile } from '../../../host/usage/usage-counters.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { hasHostSide } from '../../spec/device-changes.js';
import type { MountSpec } from '../../spec/mount.js';
import { delegatesBpf } from '../bpf-delegation.js';
import { interceptionRules } from '../interception.js';
import { parseRawLxc } from '../lxc-config.js';
import { optionsOf } from '../mount-stage.js';
import type { RunningContainer } from '../running-container.js';
import { type GuestProcess, guestProcesses, labelOf, namespaceOf, sessionsAmong } from './guest-processes.js';
import { profilesObstacle } from './guest-profiles.js';
import { networkObstacle } from './network-obstacles.js';

/** A restore treats these keys as a start does. */
const PLAIN_RAW_KEYS = /^lxc\.(console\.path|cap\.(drop|keep)|cgroup2?\.(?!dir|relative).*|environment|signal\.halt|sysctl\..*)$/;
/** Health checks and short commands end within this time. */
const SESSION_WAIT_MS = 3_000;
const SESSION_POLL_MS = 20;

export function settingObstacle(spec: ContainerSpec): string | undefined {
  const { config, nics, mounts, datasets, privileged } = spec;
  if (!privileged && interceptionRules(config).length > 0) return 'it intercepts system calls (security.syscalls.intercept.*)';
  if (config['oci.network']) return 'it shares a network (oci.network)';
  if (isTrue(config['nvidia.runtime'])) return 'it uses a GPU (nvidia.runtime)';
  if (delegatesBpf(config)) return 'it has BPF tokens (security.bpffs.*)';
  if (datasets.length > 0) return 'it has a delegated ZFS dataset';
  const [raw] = parseRawLxc(config['raw.lxc'] ?? '').find(([key]) => !PLAIN_RAW_KEYS.test(key)) ?? [];
  if (raw !== undefined) return `raw.lxc sets ${quote(raw)}`;
  const nic = nics.find((one) => !hasHostSide(one));
  if (nic !== undefined) return `its NIC ${quote(nic.device)} is of type ${nic.kind}`;
  return mounts.map(mountObstacle).find(Boolean);
}

function mountObstacle(mount: MountSpec): string | undefined {
  const { device, made } = mount;
  if (made?.kind === 'node') return `its device ${quote(device)} belongs to the host`;
  if (made?.kind === 'tmpfs' && made.over !== undefined) return `its disk ${quote(device)} is an overlay`;
  const { propagation } = optionsOf(mount);
  return propagation === 'private' ? undefined : `its disk ${quote(device)} has the propagation ${propagation}`;
}

export async function guestObstacle(spec: ContainerSpec, container: RunningContainer): Promise<string | undefined> {
  const { pid } = container.record.init;
  const processes = await guestProcesses(container.groups);
  if (processes.some((one) => one.pid === pid && one.name === 'systemd'))
    return 'it runs systemd, whose services have namespaces of their own';
  if (await readGroup(container.groups.unified, 'cgroup.subtree_control')) return 'it sets limits for cgroups of its own';
  const interfaces = readKernelFile(`/proc/${pid}/net/dev`) ?? '';
  const renamed = spec.nics.find(({ name }) => !interfaces.split(/[\s:]+/).includes(name));
  if (renamed !== undefined) return `it has renamed or removed its interface ${quote(renamed.name)}`;
  for (const { device, source, recursive, made } of spec.mounts)
    if (recursive && made === undefined && (await mountPointsBelow(source)).some((point) => point !== source))
      return `the host has mounts below its disk ${quote(device)}`;
  return (await silentObstacle(container)) ?? sandboxObstacle(await guestProcesses(container.groups), pid);
}

/** CRIU would not notice these. They may begin at any time, so a dump asks again while it holds the guest. */
export async function silentObstacle(container: RunningContainer): Promise<string | undefined> {
  const { pid } = container.record.init;
  const [session, ofNetwork, ofProfiles] = await Promise.all([lastingSession(container), networkObstacle(pid), profilesObstacle(pid)]);
  if (session !== undefined) return `the command ${quote(session.name)} of an exec session is running. End it first`;
  return ofNetwork ?? ofProfiles;
}

/** Waits a moment for the sessions to end. */
async function lastingSession({ groups, record }: RunningContainer): Promise<GuestProcess | undefined> {
  for (const endMs = performance.now() + SESSION_WAIT_MS; ; await pause(SESSION_POLL_MS)) {
    const [session] = sessionsAmong(await guestProcesses(groups), record.init.pid);
    if (session === undefined || performance.now() > endMs) return session;
  }
}

async function sandboxObstacle(processes: readonly GuestProcess[], initPid: number): Promise<string | undefined> {
  for (const kind of ['user', 'pid', 'uts', 'ipc', 'net']) {
    const own = await namespaceOf(initPid, kind);
    for (const { pid, name } of processes)
      if (((await namespaceOf(pid, kind)) ?? own) !== own) return `its process ${quote(name)} has a ${kind} namespace of its own`;
  }
  const confined = processes.find(({ pid }) => ![labelOf(initPid), ''].includes(labelOf(pid)));
  return confined && `its process ${quote(confined.name)} has an AppArmor profile of its own`;
}
