/** Completes and checks the confinement of restored processes, before they run. */
import { join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import type { ContainerGroups } from '../../../host/kernel/cgroup.js';
import { readdir, stat } from '../../../host/lanes/files.js';
import { change, runStep } from '../../../host/lanes/steps.js';
import { runOk } from '../../../host/programs/process.js';
import { readKernelFile } from '../../../host/usage/usage-counters.js';
import { groupsBelow } from '../device-access.js';
import { parseRawLxc } from '../lxc-config.js';
import { guestProcesses, labelOf, statusOf } from './guest-processes.js';

/** The files of a cgroup that its owner needs to use it. */
const DELEGATED = /^cgroup\.(procs|threads|subtree_control)$/;

/** The stand-in has what a start gives. @throws Fault if a restored process has less */
export async function requireConfinedLike(standInPid: number, initPid: number, groups: ContainerGroups): Promise<void> {
  const processes = await guestProcesses(groups);
  const lacks = (what: string): Fault => new Fault('internal', `CRIU has restored the container without its ${what}`);
  const cgroupsOf = (pid: number): string[] => (readKernelFile(`/proc/${pid}/cgroup`) ?? '').trim().split('\n');
  if (!processes.some(({ pid }) => pid === initPid) || !cgroupsOf(initPid).every((line) => line.includes('/lxc.payload.')))
    throw lacks('cgroups');
  const boundingSet = (pid: number): bigint => BigInt(`0x${statusOf(pid, 'CapBnd') ?? 'ffffffffffffffff'}`);
  const filters = (pid: number): number => Number(statusOf(pid, 'Seccomp_filters') ?? 0);
  const maps = (pid: number): string => ['uid_map', 'gid_map'].map((name) => readKernelFile(`/proc/${pid}/${name}`)).join();
  for (const { pid, name } of processes) {
    if (maps(pid) !== maps(standInPid)) throw lacks(`ID map, in ${quote(name)}`);
    if ((boundingSet(pid) & ~boundingSet(standInPid)) !== 0n) throw lacks(`limit of capabilities, in ${quote(name)}`);
    if (filters(pid) < filters(standInPid)) throw lacks(`system call filter, in ${quote(name)}`);
    if (labelOf(pid) !== labelOf(standInPid)) throw lacks(`AppArmor profile, in ${quote(name)}`);
  }
}

/** CRIU saves only some of them. They are written with the rights of the container's root, as at a start. */
export async function setSysctls(config: string, initPid: number, privileged: boolean): Promise<void> {
  const prefix = 'lxc.sysctl.';
  const settings = parseRawLxc(config).flatMap(([key, value]) => (key.startsWith(prefix) ? `${key.slice(prefix.length)}=${value}` : []));
  if (settings.length === 0) return;
  const namespaces = ['--net', '--ipc', '--uts', ...(privileged ? [] : ['--user'])];
  await runOk(['nsenter', '--target', String(initPid), ...namespaces, '--', 'sysctl', '--quiet', '--write', '--', ...settings]);
}

/** In cgroup 2, CRIU gives the guest its own directories back, but not their files. */
export async function delegateGroups({ unified }: ContainerGroups): Promise<void> {
  for (const dir of unified === undefined ? [] : await groupsBelow(unified)) {
    const { uid, gid } = await stat(dir);
    const names = (await readdir(dir)).filter((name) => DELEGATED.test(name));
    await runStep(...names.map((name) => change.chown(join(dir, name), uid, gid)));
  }
}
