/** Of the services of a stack that have the same schedule, one does the work for all. */
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { holdsStack } from '../core/set-members.js';
import type { AnySubject } from '../core/subjects.js';

export const BACKUP_KEY = 'backups.schedule';
export const DRILL_KEY = 'backups.drill.schedule';

/** The ID of the leading service, by those of the others. */
type Leaders = ReadonlyMap<number, number>;

export const isOfStack = ({ config, stackConfig }: InstanceRecord, key: string): boolean => key in stackConfig && !(key in config);

/** The oldest with a backup schedule of its own leads, or else the oldest. For a drill, one with its own drill schedule comes first. */
export function stackLeaders(view: View, subjects: readonly AnySubject[]): Readonly<Record<'backups' | 'drills', Leaders>> {
  const services = subjects.flatMap((subject) => {
    if (subject.kind !== 'instance' || !holdsStack(subject.instance)) return [];
    const set = stackNameOf(view, subject.instance);
    return set === undefined ? [] : [{ ...subject.instance, set }];
  });
  const forBackups = services.toSorted((a, b) => Number(!a.config[BACKUP_KEY]) - Number(!b.config[BACKUP_KEY]) || a.id - b.id);
  const forDrills = forBackups.toSorted((a, b) => Number(isOfStack(a, DRILL_KEY)) - Number(isOfStack(b, DRILL_KEY)));
  return { backups: firstsAmong(forBackups, BACKUP_KEY), drills: firstsAmong(forDrills, DRILL_KEY) };
}

function firstsAmong(services: readonly (InstanceRecord & { readonly set: string })[], key: string): Leaders {
  const firsts = new Map<string, number>();
  const leaders = new Map<number, number>();
  for (const { id, project, set, nodeId, expandedConfig: config } of services) {
    const group = JSON.stringify([project, set, nodeId, config['backups.repository'], config[key]]);
    const leader = firsts.get(group);
    if (leader === undefined) firsts.set(group, id);
    else leaders.set(id, leader);
  }
  return leaders;
}
