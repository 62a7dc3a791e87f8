/**
 * Earlier releases protect a stack by keys on its services. Those keys stay, and the stack adopts what they mean for all of it, so
 * that it outlasts these instances and reaches new ones (decision 133).
 */
import { APPLY_KEYS, urlOfMark } from '@incus/api/server/apply.js';
import { familyOf, POLICY_FAMILIES, type PolicyFamily, STACK_POLICY } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { patchPolicy, policyRowsOf, stackIdOfService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStackById } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { CommitCheck, Tx, View } from '@incus/db/store/store.types.js';
import { withoutEmpty } from './differences.js';
import { servicesOf } from './stack-services.js';
import { strongestPolicy, turnsOn } from './strongest-policy.js';

/** The oldest first. */
export function instancesOfStack(view: View, stackId: number): InstanceRecord[] {
  const stack = findStackById(view, stackId);
  if (stack === undefined) return [];
  return servicesOf(view, stack.project, stack.name, {})
    .map(({ instance }) => instance)
    .sort((a, b) => a.id - b.id);
}

/** The services that the stack's file describes. The mark alone is no proof, because any editor of an instance can set it. */
export function decidingServices(view: View, stackId: number): InstanceRecord[] {
  const described = Object.keys(findStackById(view, stackId)?.written ?? {});
  // A stack of release 0.2.0 has no such record.
  const isDescribed = ({ config }: InstanceRecord): boolean =>
    described.length === 0 || described.includes(urlOfMark(config[APPLY_KEYS.set]));
  return instancesOfStack(view, stackId).filter(isDescribed);
}

/** The keys of a service that its stack can adopt. A schedule of its own may be for the repository of a profile. */
export function adoptableKeys({ config, profileContents }: InstanceRecord): ConfigMap {
  const repository = expand({ config, devices: {} }, profileContents).config['backups.repository'];
  return repository === undefined ? config : { ...config, 'backups.repository': repository };
}

/** Replaces what the stack has adopted of a family. What was set on the stack itself stays, with the rest of its family. */
export function adopt(tx: Tx, stackId: number, family: PolicyFamily, policy: ConfigMap): void {
  if (policyRowsOf(tx, stackId).some(({ key, isAdopted }) => familyOf(key) === family && !isAdopted)) return;
  patchPolicy(tx, stackId, Object.fromEntries(STACK_POLICY[family].map((key) => [key, policy[key] ?? ''])), { isAdopted: true });
}

const hasFamily = (view: View, stackId: number, family: PolicyFamily): boolean =>
  policyRowsOf(view, stackId).some(({ key }) => familyOf(key) === family);

/** One service backs up the whole stack. But a user may have chosen to replicate only some. */
function sharedPolicy(family: PolicyFamily, services: readonly ConfigMap[]): ConfigMap {
  return family === 'backups' || services.every((config) => turnsOn(family, config)) ? strongestPolicy(family, services) : {};
}

/** For services that have arrived with their keys, as by an apply or a restore. It never takes anything from the stack. */
export function adoptMissingPolicy(tx: Tx, stackId: number): void {
  const missing = POLICY_FAMILIES.filter((family) => !hasFamily(tx, stackId, family));
  const services = missing.length === 0 ? [] : decidingServices(tx, stackId).map(adoptableKeys);
  for (const family of missing) adopt(tx, stackId, family, sharedPolicy(family, services));
}

/** The family that a key of a service belongs to, or helps to turn on. */
const familyConcerned = (key: string): PolicyFamily | undefined => (key === 'backups.volumes' ? 'backups' : familyOf(key));

/** A key of a service that stays has changed. The deletion of a service changes nothing: that is what the stack's keys are for. */
export const STACKS_ADOPT_POLICY: CommitCheck = {
  tables: ['instances_config'],
  run(before, tx, changes) {
    const edits = changes.flatMap(({ before: former, after }) => {
      const { key, instance_id: instanceId } = after ?? former ?? {};
      const family = familyConcerned(String(key));
      return family === undefined ? [] : [{ family, instanceId: Number(instanceId), key: String(key), was: former?.['value'] }];
    });
    if (edits.length === 0) return;
    for (const instanceId of new Set(edits.map((edit) => edit.instanceId))) {
      const stackId = stackIdOfService(tx, instanceId);
      if (stackId === undefined || stackIdOfService(before, instanceId) !== stackId) continue;
      const services = decidingServices(tx, stackId);
      const service = services.find(({ id }) => id === instanceId);
      if (service === undefined) continue;
      const config = adoptableKeys(service);
      const own = edits.filter((edit) => edit.instanceId === instanceId);
      // The first change of a key has its former value.
      const replaced = Object.fromEntries(own.toReversed().map(({ key, was }) => [key, String(was ?? '')]));
      const former = adoptableKeys({ ...service, config: withoutEmpty({ ...service.config, ...replaced }) });
      for (const family of new Set(own.map((edit) => edit.family)))
        followServices(tx, stackId, family, {
          services: services.map(adoptableKeys),
          isTurnedOff: turnsOn(family, former) && !turnsOn(family, config),
        });
    }
  },
};

interface Edit {
  /** The keys of each service after it. */
  readonly services: readonly ConfigMap[];
  readonly isTurnedOff: boolean;
}

function followServices(tx: Tx, stackId: number, family: PolicyFamily, { services, isTurnedOff }: Edit): void {
  if (isTurnedOff || !hasFamily(tx, stackId, family)) return adopt(tx, stackId, family, sharedPolicy(family, services));
  // Services that were added since have no keys of their own, and those that had them may be gone.
  if (services.some((config) => turnsOn(family, config))) adopt(tx, stackId, family, strongestPolicy(family, services));
}
