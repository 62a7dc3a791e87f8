import { Fault, invalid } from '@incus/base/fault.js';
import { parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import {
  containerGroups,
  type ContainerGroups,
  controllerDir,
  readGroup,
  removeWhenEmpty,
  rootGroups,
  writeGroup,
} from '../../host/kernel/cgroup.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { runOk } from '../../host/programs/process.js';
import { readKernelFile } from '../../host/usage/usage-counters.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { groupsBelow, hasAllowList, mountedDeviceRules } from './device-access.js';
import { ALLOWED_DEVICES, nodeRules } from './lxc-config.js';
import type { HostFacts } from './lxc-host.js';
import type { CgroupSetting } from './lxc-limits.js';
import { filesOf, type LxcPaths } from './lxc-start.js';
import type { RunningContainer } from './running-container.js';

/** A process that has exited has no cgroups. */
export const groupsOf = (cgroups: HostFacts['cgroups'], { pid }: ProcessIdentity): ContainerGroups =>
  containerGroups(cgroups, readKernelFile(`/proc/${pid}/cgroup`) ?? '');

/** LXC forgets its monitor's group when a start fails early; the monitor itself may need a moment to end. */
export const removeGroups = (cgroups: HostFacts['cgroups'], key: string): Promise<void> =>
  removeWhenEmpty([`lxc.payload.${key}`, `lxc.monitor.${key}`].flatMap((name) => rootGroups(cgroups, name)));

export async function writeLimits(
  cgroups: HostFacts['cgroups'],
  { groups }: RunningContainer,
  settings: readonly CgroupSetting[],
): Promise<void> {
  for (const { controller, file, value, isLifting } of settings) {
    const dir = controllerDir(cgroups, groups, controller);
    if (dir !== undefined && (await readGroup(dir, file)) !== undefined) await writeGroup(dir, file, value);
    else if (isLifting !== true) throw invalid(`Cannot apply the limit: the cgroup of the instance has no "${file}" on this host`);
  }
}

/** CPUs a container was given, as far as its groups tell; undefined when it has all. */
export function givenCpus({ cgroups, onlineCpus }: HostFacts, groups: ContainerGroups): readonly number[] | undefined {
  const dir = controllerDir(cgroups, groups, 'cpuset');
  const set = dir === undefined ? undefined : readKernelFile(`${dir}/cpuset.cpus`)?.trim();
  if (set === undefined || set === '') return undefined;
  const cpus = parseNumberRanges(set);
  return onlineCpus.every((cpu) => cpus.includes(cpu)) ? undefined : cpus;
}

/** Changes the device allow-list of a running container. */
export async function allowDevices(
  paths: LxcPaths,
  container: RunningContainer,
  before: ContainerSpec,
  after: ContainerSpec,
): Promise<void> {
  const rulesOf = async (spec: ContainerSpec): Promise<Set<string>> =>
    new Set([...ALLOWED_DEVICES, ...nodeRules(spec.mounts), ...(await mountedDeviceRules(spec))]);
  // raw.lxc takes effect at the next start.
  const [had, wanted] = [await rulesOf(before), await rulesOf({ ...after, config: before.config })];
  const [added, removed] = [[...wanted].filter((rule) => !had.has(rule)), [...had].filter((rule) => !wanted.has(rule))];
  if (added.length + removed.length === 0) return;
  if (!after.privileged && !(await hasAllowList(filesOf(paths, after.key).config))) return;
  const tool = ['lxc-cgroup', '-P', paths.lxcPath, '-n', after.key] as const;
  for (const rule of added) await runOk([...tool, 'devices.allow', rule]);
  for (const rule of removed) await runOk([...tool, 'devices.deny', rule]);
  // cgroup 1 passes only denials on to existing groups, and an unprivileged container cannot write their lists itself.
  const group = after.privileged ? undefined : container.groups.legacy.get('devices');
  for (const below of group === undefined ? [] : await groupsBelow(group))
    for (const rule of added) await writeGroup(below, 'devices.allow', rule).catch(ignoreGone);
}

export const allDirs = (groups: ContainerGroups): string[] => [
  ...new Set([...groups.legacy.values(), ...(groups.unified === undefined ? [] : [groups.unified])]),
];

/** Ignores the error for a cgroup that was removed already. */
export function ignoreGone(error: unknown): void {
  const cause = error instanceof Fault ? error.cause : error;
  const { code } = cause as NodeJS.ErrnoException;
  if (code !== 'ENOENT' && code !== 'ENODEV') throw error;
}
