/** A stack adopts keys of its services, so the edit of one service can weaken the protection of the others (decision 133). */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { keysOfFamily, POLICY_FAMILIES, type PolicyFamily, STACK_POLICY, STACK_POLICY_KEYS } from '@incus/api/server/stack-policy.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { markedObjects } from '@incus/db/repositories/stacks/stack-objects.repository.js';
import { mayBeService, policyRowsOf, stackIdOfService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import type { View } from '@incus/db/store/store.js';
import { Fault } from '@incus/base/fault.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';

/** The other services of the stack, before an edit. Empty if the edit concerns no key that a stack adopts. */
export function followersOf(view: View, before: InstanceRecord, after: InstanceRecord): InstanceRecord[] {
  const mark = before.config[APPLY_KEYS.set] ?? '';
  const isChanged = (key: string): boolean => before.config[key] !== after.config[key];
  if (!mayBeService(mark) || ![...STACK_POLICY_KEYS, 'backups.volumes'].some(isChanged)) return [];
  const marked = markedObjects(view, 'instance', mark.slice(0, mark.lastIndexOf(' ') + 1));
  return marked.flatMap(({ id, project }) => (id === before.id || project !== before.project ? [] : (findInstanceById(view, id) ?? [])));
}

/** A stack adopts a family only from a service that has this key. */
const SWITCHES: Readonly<Record<PolicyFamily, string>> = { backups: 'backups.schedule', replication: 'replication.members' };

/** @throws Fault `forbidden` if the edit can change what the stack gives to a service that the caller may not edit */
export function demandFollowers(view: View, caller: Caller, before: InstanceRecord, after: InstanceRecord): void {
  const others = followersOf(view, before, after).filter(
    ({ project, name }) => !may(caller, 'can_edit', { type: 'instance', project, name }),
  );
  if (others.length === 0) return;
  const adopted = policyRowsOf(view, stackIdOfService(view, before.id) ?? 0).flatMap(({ key, isAdopted }) => (isAdopted ? key : []));
  for (const family of POLICY_FAMILIES) {
    const keys = [...STACK_POLICY[family], ...(family === 'backups' ? ['backups.volumes'] : [])];
    const changed = keys.find((key) => before.config[key] !== after.config[key]);
    const follows = ({ config, stackConfig }: InstanceRecord): boolean =>
      Object.keys(keysOfFamily(stackConfig, family)).some((key) => adopted.includes(key) && !(key in config));
    const decides = [before, after].some(({ config }) => SWITCHES[family] in config);
    if (changed === undefined || !decides || !others.some(follows)) continue;
    throw new Fault(
      'forbidden',
      `The stack follows ${changed} of instance ${quote(before.name)}. To change it, you must be allowed to edit all its services`,
    );
  }
}

/** After the edit. @returns Undefined if the followers still have all their values. */
export function followersWarning(view: View, { name }: InstanceRecord, followers: readonly InstanceRecord[]): string | undefined {
  const keys = followers.flatMap(({ id, expandedConfig: former }) => {
    const present = findInstanceById(view, id)?.expandedConfig ?? former;
    return STACK_POLICY_KEYS.filter((key) => key in former && former[key] !== present[key]);
  });
  if (keys.length === 0) return undefined;
  return `The stack follows the keys of instance ${quote(name)}, so this also changes ${[...new Set(keys)].join(', ')} of its other services`;
}
