/** LXC removes the cgroups of a container before it reports the stop. So `incus-sidecar hook … drain` copies the counters first. */
import { join } from 'node:path';
import { readSmallFile } from '../../host/files/if-present.js';
import { type CgroupLayout, type ContainerGroups, controllerDir } from '../../host/kernel/cgroup.js';
import { writeFile } from '../../host/lanes/files.js';
import type { MemoryKills } from '../capabilities/memory-kills.js';

/** Tells the hook which file to copy. @param dir The container's run directory. */
export async function keepMemoryEvents(dir: string, cgroups: CgroupLayout, groups: ContainerGroups): Promise<void> {
  const group = controllerDir(cgroups, groups, 'memory');
  const file = cgroups.controllers.get('memory')?.version === 'v1' ? 'memory.oom_control' : 'memory.events';
  if (group !== undefined) await writeFile(join(dir, 'memory-events.source'), join(group, file), { mode: 0o600 });
}

/** @param copy With cgroup v2, a line `local` and the counters that leave out the cgroups inside the container follow the others. */
export function memoryKillsIn(copy: string): MemoryKills {
  const [events = '', local = ''] = copy.split(/^local$/m);
  const isOfHost = /^oom 0$/m.test(events);
  // The guest has set such a limit itself, as Docker does.
  const isOfInnerLimit = !isOfHost && /^oom 0$/m.test(local);
  return { count: isOfInnerLimit ? 0 : Number(/^oom_kill (\d+)$/m.exec(events)?.[1] ?? 0), isOfHost };
}

export const keptMemoryKills = (dir: string): MemoryKills => memoryKillsIn(readSmallFile(join(dir, 'memory-events')) ?? '');
