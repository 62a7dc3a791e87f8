import { type CgroupLayout, controllerDir, readGroup } from '../../host/kernel/cgroup.js';
import { readOomScore, writeOomScore } from '../../host/programs/oom-score.js';
import { groupsBelow } from './device-access.js';
import type { RunningContainer } from './running-container.js';

/** A process may fork during a pass, before it has the new score. */
const PASSES_MAX = 5;

/**
 * Gives the score to init, and to all processes that had the same score as init. The others have chosen their own,
 * such as a service with `OOMScoreAdjust=`.
 */
export async function setOomPriority(layout: CgroupLayout, { record, groups }: RunningContainer, score: number): Promise<void> {
  const inherited = await readOomScore(record.init.pid);
  if (inherited === undefined || inherited === score) return;
  await writeOomScore(record.init.pid, score);
  const group = controllerDir(layout, groups, 'pids');
  for (let pass = 0, isChanged = true; group !== undefined && isChanged && pass < PASSES_MAX; pass++) {
    isChanged = false;
    for (const pid of await processesIn(group)) {
      if ((await readOomScore(pid)) !== inherited) continue;
      await writeOomScore(pid, score);
      isChanged = true;
    }
  }
}

async function processesIn(group: string): Promise<number[]> {
  const lists: string[] = [];
  for (const each of [group, ...(await groupsBelow(group))]) lists.push((await readGroup(each, 'cgroup.procs')) ?? '');
  return lists.flatMap((list) => list.split('\n').map(Number)).filter((pid) => pid > 0);
}
