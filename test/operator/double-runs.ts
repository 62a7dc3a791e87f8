import { isGuestActive } from '../fixtures/fence.js';
import type { OperatedCluster } from './cluster.js';
import { MEMBERS, type Place } from './world.js';

const LOOK_MS = 50;

/** The name of an instance in the run directory. */
export const runKeyOf = ({ project, name }: Place): string => (project === 'default' ? name : `${project}_${name}`);

/** Watches the processes of guests. A frozen guest does not run. @returns Ends the watch, and names those that ran on two members at once. */
export function watchForDoubleRuns(cluster: OperatedCluster, instances: readonly Place[]): () => string[] {
  const found = new Set<string>();
  const running = (key: string): string[] => MEMBERS.filter((member) => isGuestActive(cluster.daemon(member).dir, key));
  const timer = setInterval(() => {
    for (const key of instances.map(runKeyOf)) {
      const members = running(key);
      // The members are not read at one instant, so a handover could look like a double run once.
      if (members.length > 1 && running(key).length > 1) found.add(`${key} ran on ${members.join(' and ')} at once`);
    }
  }, LOOK_MS);
  return () => {
    clearInterval(timer);
    return [...found];
  };
}
