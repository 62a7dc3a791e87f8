/** Gives a stack the keys that its backup holds, as far as this server and the project allow them. */
import { keysOfFamily, POLICY_FAMILIES, type PolicyFamily, STACK_POLICY } from '@incus/api/server/stack-policy.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { getBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { patchPolicy, type PolicyRow, policyOf, policyRowsOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStack, insertStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { instancesOfStack } from '../../../projects/stacks/policy-adoption.js';
import { checkPolicyKeys, requirePolicyAllowed } from '../../../projects/stacks/policy-checks.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { readDefinition } from '../core/stack-definition.js';
import { type RestoreWork, stackOfBackup } from './backup-reading.js';
import { continuedBy, keptPolicy } from './continued-series.js';
import { widerPolicy } from '@incus/api/values/keep-policy.js';
import { isRecovering, listRecoveryItems } from '@incus/db/repositories/backups/backup-recovery.repository.js';

export interface StackKeysOrder {
  readonly project: string;
  readonly found: FoundBackup;
  /** Of the backup's definition. */
  readonly policy: readonly PolicyRow[] | undefined;
  /** Otherwise a family that the stack has stays, and no retention gets shorter (decision 135). */
  readonly rewinds: boolean;
}

const configOf = (rows: readonly PolicyRow[] = []): ConfigMap => Object.fromEntries(rows.map(({ key, value }) => [key, value]));

const textOf = (config: ConfigMap): string =>
  Object.entries(config)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ');

/** Call it when the stack has its services. */
export async function restoreStackKeys(store: Store, order: StackKeysOrder, work: RestoreWork): Promise<void> {
  const { project, found, policy, rewinds } = order;
  if (policy === undefined || (policy.length === 0 && !rewinds)) return;
  const { name } = stackOfBackup(found);
  const set = STACK_SET_PREFIX + name;
  const hasBackups = store.readNow((view) => 'backups.repository' in policyOf(view, findStack(view, project, set)?.id ?? 0));
  const saved = { ...configOf(policy), ...(rewinds || hasBackups ? {} : await widerKeep(store, order, work)) };
  const warnings = await store.transaction(async (tx) => {
    const { id } = findStack(tx, project, set) ?? insertStack(tx, project, set);
    return POLICY_FAMILIES.flatMap((family) => {
      const present = keysOfFamily(policyOf(tx, id), family);
      const wanted = keysOfFamily(saved, family);
      if (STACK_POLICY[family].every((key) => present[key] === wanted[key])) return [];
      if (!rewinds && Object.keys(present).length > 0) return [`Stack ${quote(name)} keeps its present ${textOf(present)}`];
      const obstacle = obstacleOf(tx, id, family, wanted);
      if (obstacle !== undefined)
        return [`Stack ${quote(name)} is restored without ${textOf(wanted)}: ${obstacle}. Protect it again with "incus stack set"`];
      for (const key of STACK_POLICY[family])
        patchPolicy(tx, id, { [key]: wanted[key] ?? '' }, { isAdopted: policy.some((row) => row.key === key && row.isAdopted) });
      return rewinds ? [`The keys ${family}.* of stack ${quote(name)} are rewound too`] : [];
    });
  });
  for (const warning of warnings) work.warn(warning);
}

/** After all servers were lost, a stack has the keys that it had at the backup of the server. A later backup may have more, or keep more. */
export async function recoverStackKeys(store: Store, project: string, found: FoundBackup, work: RestoreWork): Promise<void> {
  const { stack, created_at: createdAt } = found.backup;
  if (stack === undefined || !store.readNow(isRecovering)) return;
  const recovery = store.readNow(listRecoveryItems).find((item) => item.kind === 'recovery');
  if (recovery === undefined || Date.parse(createdAt) < Date.parse(recovery.backedUpAt)) return;
  const { policy } = await readDefinition(found, work.signal);
  if (policy === undefined) return;
  await store.transaction(async (tx) => {
    const id = findStack(tx, project, STACK_SET_PREFIX + stack.name)?.id ?? 0;
    const row = policyRowsOf(tx, id).find(({ key }) => key === 'backups.keep');
    if (row === undefined) return;
    patchPolicy(tx, id, { [row.key]: widerPolicy(row.value, configOf(policy)[row.key] ?? '') }, { isAdopted: row.isAdopted === 1 });
  });
  await restoreStackKeys(store, { project, found, policy, rewinds: false }, work);
}

function widerKeep(store: Store, { project, found, policy }: StackKeysOrder, work: RestoreWork): Promise<ConfigMap> {
  const continued = store.readNow((view) => continuedBy(view, found, { project, name: found.backup.name }));
  const keysIn = async (backup: RepositoryBackup): Promise<ConfigMap> =>
    configOf((await readDefinition({ ...found, backup }, work.signal)).policy);
  return keptPolicy({ backup: found.backup, config: configOf(policy) }, continued, keysIn, work);
}

/** Nothing in a repository is trusted, so these are the checks of `incus stack set`. */
function obstacleOf(view: View, stackId: number, family: PolicyFamily, wanted: ConfigMap): string | undefined {
  try {
    checkPolicyKeys(wanted);
    requirePolicyAllowed(view, instancesOfStack(view, stackId), {}, wanted, wanted);
    if (family === 'backups' && wanted['backups.repository']) getBackupRepository(view, wanted['backups.repository']);
    return undefined;
  } catch (error) {
    if (error instanceof Fault) return error.message;
    throw error;
  }
}
