/** The keys of a stack, and what its services derive from them. See docs/decisions/0133-policy-belongs-to-the-stack.md. */
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { familyOf } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.types.js';

export const POLICY_TABLE = 'applied_sets_config';

/** The schema step gives it to each stack, until its policy has been read from its services. */
const UPGRADED_KEY = 'volatile.upgraded';

export interface PolicyRow {
  readonly key: string;
  readonly value: string;
  /** It was taken from the keys of the services, and follows them. Otherwise it was set on the stack. */
  readonly isAdopted: 0 | 1;
}

const COLUMNS = 'c.key, c.value, c.is_adopted AS isAdopted';
const IS_POLICY = "c.key NOT GLOB 'volatile.*'";

export const policyRowsOf = (view: View, stackId: number): PolicyRow[] =>
  view.all(`SELECT ${COLUMNS} FROM ${POLICY_TABLE} c WHERE c.set_id = ? AND ${IS_POLICY} ORDER BY c.key`, stackId);

const configOf = (rows: readonly PolicyRow[]): ConfigMap => Object.fromEntries(rows.map(({ key, value }) => [key, value]));

export const policyOf = (view: View, stackId: number): ConfigMap => configOf(policyRowsOf(view, stackId));

/** An empty value removes its key. */
export function patchPolicy(tx: Tx, stackId: number, changes: ConfigMap, { isAdopted }: { readonly isAdopted: boolean }): void {
  const rows = policyRowsOf(tx, stackId);
  for (const [key, value] of Object.entries(changes)) {
    const row = rows.find((one) => one.key === key);
    if (row?.value === value && row.isAdopted === Number(isAdopted)) continue;
    if (row !== undefined) tx.run(`DELETE FROM ${POLICY_TABLE} WHERE set_id = ? AND key = ?`, stackId, key);
    if (value === '') continue;
    const sql = `INSERT INTO ${POLICY_TABLE} (id, set_id, key, value, is_adopted) VALUES (?, ?, ?, ?, ?)`;
    tx.run(sql, tx.nextId(POLICY_TABLE), stackId, key, value, Number(isAdopted));
  }
}

/** With its series of backups, so that a later stack of its name begins its own. */
export function deletePolicy(tx: Tx, stackId: number): void {
  for (const table of [POLICY_TABLE, 'stack_series']) tx.run(`DELETE FROM ${table} WHERE set_id = ?`, stackId);
}

export const upgradedStackIds = (view: View, count: number): number[] =>
  view
    .all<{ id: number }>(`SELECT set_id AS id FROM ${POLICY_TABLE} WHERE key = ? ORDER BY 1 LIMIT ?`, UPGRADED_KEY, count)
    .map(({ id }) => id);

/** @returns False if the stack no longer had the mark. */
export const unmarkUpgraded = (tx: Tx, stackId: number): boolean =>
  tx.run(`DELETE FROM ${POLICY_TABLE} WHERE set_id = ? AND key = ?`, stackId, UPGRADED_KEY).changes > 0;

/** Joins the mark `m` of each service to its stack `s`. A copy has the mark too, but neither the name in it nor the ID of a renamed service. */
const SERVICES = `instances_config m CROSS JOIN instances service ON service.id = m.instance_id
  CROSS JOIN projects home ON home.id = service.project_id
  CROSS JOIN applied_sets s ON s.project_id = home.id
    AND s.name = substr(m.value, length(home.name) + 2, instr(m.value, ' ') - length(home.name) - 2)`;
const IS_SERVICE = `m.key = '${APPLY_KEYS.set}'
  AND (instr(m.value || '?', home.name || '/' || s.name || ' /1.0/instances/' || service.name || '?') = 1
    OR EXISTS (SELECT 1 FROM renamed_services r WHERE r.instance_id = service.id AND r.mark = m.value))`;

/** @param condition On the columns `key` and `value`. @param instanceId An expression that limits it to one instance. */
export function selectServicesWith(condition: string, instanceId?: string): string {
  return `SELECT m.instance_id AS id FROM ${SERVICES} WHERE ${IS_SERVICE} ${instanceId === undefined ? '' : `AND m.instance_id = ${instanceId}`}
    AND EXISTS (SELECT 1 FROM ${POLICY_TABLE} WHERE set_id = s.id AND ${condition})`;
}

/** Saves a query for most instances. @param mark Or a text that contains it. */
export const mayBeService = (mark: string | undefined): boolean => mark?.includes(`/${STACK_SET_PREFIX}`) === true;

/** @returns Undefined for an instance that is no service. */
export const stackIdOfService = (view: View, instanceId: number): number | undefined =>
  view.get<{ id: number }>(`SELECT s.id FROM ${SERVICES} WHERE m.instance_id = ? AND ${IS_SERVICE}`, instanceId)?.id;

/** The oldest service with a backup schedule of its own, or else the oldest. */
export const leadingServiceId = (view: View, stackId: number): number | undefined =>
  view.get<{ id: number }>(
    `SELECT m.instance_id AS id FROM ${SERVICES} WHERE s.id = ? AND ${IS_SERVICE}
      ORDER BY NOT EXISTS (SELECT 1 FROM instances_config WHERE instance_id = m.instance_id AND key = 'backups.schedule'), 1 LIMIT 1`,
    stackId,
  )?.id;

export interface Service {
  readonly id: number;
  readonly config: ConfigMap;
  readonly stackConfig: ConfigMap;
}

/** Whether its repository or its retention comes from the keys of a neighbour. Nobody has then chosen to prune its own backups. */
export function borrowsRetention(view: View, { id, config, stackConfig }: Service): boolean {
  const derived = ['backups.repository', 'backups.keep'].filter((key) => key in stackConfig && !(key in config));
  if (derived.length === 0) return false;
  return policyRowsOf(view, stackIdOfService(view, id) ?? 0).some(({ key, isAdopted }) => isAdopted && derived.includes(key));
}

/**
 * The layer between an instance's profiles and its own keys. Empty for an instance that is no service.
 * @param ofProfiles What its profiles give it.
 */
export function policyOfService(view: View, instanceId: number, own: ConfigMap, ofProfiles: ConfigMap): ConfigMap {
  const sql = `SELECT ${COLUMNS} FROM ${SERVICES} CROSS JOIN ${POLICY_TABLE} c ON c.set_id = s.id
    WHERE m.instance_id = ? AND ${IS_SERVICE} AND ${IS_POLICY} ORDER BY c.key`;
  // A neighbour's keys give way to a profile. With a repository of its own and no `backups.keep`, a service keeps all its backups.
  const namesRepository = 'backups.repository' in own || 'backups.repository' in ofProfiles;
  const isDecided = (key: string): boolean => key in ofProfiles || (key === 'backups.keep' && namesRepository);
  const all = view.all<PolicyRow>(sql, instanceId);
  const rows = all.filter(({ key, isAdopted }) => !(isAdopted && isDecided(key)));
  const policy = configOf(rows);
  const repository = own['backups.repository'] ?? policy['backups.repository'] ?? ofProfiles['backups.repository'];
  // The schedule and the retention of the stack are not meant for a different repository.
  const hasOtherRepository = repository !== configOf(all)['backups.repository'];
  return hasOtherRepository ? configOf(rows.filter(({ key }) => familyOf(key) !== 'backups')) : policy;
}
