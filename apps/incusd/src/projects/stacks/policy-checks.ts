/** Which keys a stack may have. */
import { instanceConfigKey } from '@incus/api/instances/instance-config-keys.js';
import { familyOf, keysOfFamily, STACK_POLICY, STACK_POLICY_KEYS } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { requireInstanceAllowed } from '@incus/db/repositories/admission/admission.js';
import { requireReplicationKnown } from '@incus/db/repositories/admission/replication-rules.js';
import { expand, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { mayBeService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import type { CommitCheck } from '@incus/db/store/store.types.js';

/** @throws Fault `invalid` */
export function checkPolicyKeys(changes: ConfigMap): void {
  for (const [key, value] of Object.entries(changes)) {
    if (familyOf(key) === undefined) throw invalid(`A stack has no key ${quote(key)}. It has ${STACK_POLICY_KEYS.join(', ')}`, { key });
    const problem = instanceConfigKey(key)?.check(value);
    if (problem !== undefined) throw invalid(`Invalid value for ${key}: ${problem}`, { key });
  }
}

/** Judges each service as if it had no key of its own, because it may lose that later. */
export function requirePolicyAllowed(
  view: View,
  services: readonly InstanceRecord[],
  before: ConfigMap,
  after: ConfigMap,
  given: ConfigMap,
): void {
  if (Object.keys(given).length === 0) return;
  if (services.length === 0) throw invalid('The stack is down. Run "incus stack up" first');
  if (Object.keys(keysOfFamily(given, 'backups')).length > 0 && after[STACK_POLICY.backups[0]] === undefined)
    throw invalid('The stack has no backups.repository. Set that too');
  requireReplicationKnown(view, before, after);
  for (const service of services) {
    const changed = { ...service, config: { ...service.config, ...given }, expandedConfig: { ...service.expandedConfig, ...given } };
    requireInstanceAllowed(view, { before: service, after: changed });
  }
}

/** A project can get a restriction while a stack has no service that would break it. The admission of a new instance sees no stack yet. */
export const NEW_SERVICES_GET_ALLOWED_KEYS: CommitCheck = {
  tables: ['instances_config'],
  run(_before, tx, changes) {
    for (const { before, after } of changes) {
      if (after?.['key'] !== APPLY_KEYS.set || after['value'] === before?.['value'] || !mayBeService(String(after['value']))) continue;
      const service = findInstanceById(tx, Number(after['instance_id']));
      if (service !== undefined && Object.keys(service.stackConfig).length > 0) requireStackKeysAllowed(tx, service);
    }
  },
};

function requireStackKeysAllowed(view: View, service: InstanceRecord): void {
  const alone = { ...service, expandedConfig: expand(service, service.profileContents).config };
  try {
    requireInstanceAllowed(view, { before: alone, after: service });
  } catch (cause) {
    if (!(cause instanceof Fault)) throw cause;
    throw invalid(
      `Instance ${quote(service.name)} may not get the keys of its stack: ${cause.message}. Remove them with "incus stack unset"`,
    );
  }
}
