/** The processes of a running container, as the host sees them. */
import { join } from 'node:path';
import { ifPresent } from '../../../host/files/if-present.js';
import { readlink } from '../../../host/lanes/files.js';
import { readKernelFile } from '../../../host/usage/usage-counters.js';
import { type ContainerGroups, readGroup } from '../../../host/kernel/cgroup.js';
import type { GuestMemory } from '../../capabilities/process-saving.js';
import { groupsBelow } from '../device-access.js';

export interface GuestProcess {
  readonly pid: number;
  readonly parent: number;
  readonly name: string;
}

export const statusOf = (pid: number, field: string): string | undefined =>
  new RegExp(`^${field}:\\t(.*)$`, 'm').exec(readKernelFile(`/proc/${pid}/status`) ?? '')?.[1];

/** Empty without AppArmor. */
export const labelOf = (pid: number): string => (readKernelFile(`/proc/${pid}/attr/apparmor/current`) ?? '').trim();

/** Undefined for a process that has ended. */
export const namespaceOf = (pid: number, kind: string): Promise<string | undefined> =>
  ifPresent(readlink(`/proc/${pid}/ns/${kind}`)).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ESRCH' ? undefined : Promise.reject(error),
  );

/** Without the helpers of the host that are charged to the container. */
export async function guestProcesses(groups: ContainerGroups): Promise<GuestProcess[]> {
  const top = groups.legacy.get('pids') ?? groups.unified ?? '';
  const pids = [top, ...(await groupsBelow(top))].flatMap((dir) => readKernelFile(join(dir, 'cgroup.procs'))?.match(/\d+/g) ?? []);
  const depthOf = (pid: number): number => statusOf(pid, 'NSpid')?.split('\t').length ?? 0;
  const hostDepth = depthOf(process.pid);
  return [...new Set(pids)]
    .map(Number)
    .filter((pid) => depthOf(pid) > hostDepth)
    .map((pid) => ({ pid, parent: Number(statusOf(pid, 'PPid')), name: statusOf(pid, 'Name') ?? '' }));
}

export async function guestMemory(groups: ContainerGroups): Promise<GuestMemory | undefined> {
  const legacy = groups.legacy.get('memory');
  const figures = await readGroup(legacy ?? groups.unified, 'memory.stat');
  if (figures === undefined) return undefined;
  const counted = figures.matchAll(legacy === undefined ? /^(?:anon|shmem) (\d+)$/gm : /^total_(?:rss|shmem|swap) (\d+)$/gm);
  const swapped = Number((await readGroup(groups.unified, 'memory.swap.current')) ?? 0);
  const pids = (await guestProcesses(groups)).map(({ pid }) => pid);
  return { pids, bytes: counted.reduce((sum, [, bytes]) => sum + Number(bytes), swapped) };
}

/** The commands of exec sessions. They do not descend from the first process, so CRIU would leave them out. */
export function sessionsAmong(processes: readonly GuestProcess[], initPid: number): GuestProcess[] {
  const pids = new Set(processes.map(({ pid }) => pid));
  return processes.filter(({ pid, parent }) => pid !== initPid && !pids.has(parent) && !Number.isNaN(parent));
}
