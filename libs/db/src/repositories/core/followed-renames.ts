import { INSTANCE_CONFIG_KEYS } from '@incus/api/instances/instance-config-keys.js';
import { PROJECT_REFERENCES } from '@incus/api/projects/project-references.js';
import { type NamingCheck, type Reference, withNewName } from '@incus/api/values/key-references.js';
import type { Tx } from '../../store/store.js';

export interface Rename {
  readonly kind: Reference['kind'];
  readonly before: string;
  readonly after: string;
  /** Whether the name means this object in a key of that project. Default: everywhere. */
  readonly isMeant?: (project: string, key: string) => boolean;
}

interface ConfigTable {
  readonly table: string;
  /** From its row `c` to the project `p`. */
  readonly joins: string;
  readonly rules: Readonly<Record<string, NamingCheck>>;
}

const INSTANCE_RULES = Object.fromEntries(Object.entries(INSTANCE_CONFIG_KEYS).map(([key, { check }]) => [key, check]));
const TO_PROJECT = 'JOIN projects p ON p.id = o.project_id';

const TABLES: readonly ConfigTable[] = [
  { table: 'instances_config', joins: `JOIN instances o ON o.id = c.instance_id ${TO_PROJECT}`, rules: INSTANCE_RULES },
  { table: 'profiles_config', joins: `JOIN profiles o ON o.id = c.profile_id ${TO_PROJECT}`, rules: INSTANCE_RULES },
  {
    table: 'instances_snapshots_config',
    joins: `JOIN instances_snapshots s ON s.id = c.instance_snapshot_id JOIN instances o ON o.id = s.instance_id ${TO_PROJECT}`,
    rules: INSTANCE_RULES,
  },
  { table: 'applied_sets_config', joins: `JOIN applied_sets o ON o.id = c.set_id ${TO_PROJECT}`, rules: INSTANCE_RULES },
  { table: 'projects_config', joins: 'JOIN projects p ON p.id = c.project_id', rules: PROJECT_REFERENCES },
];

/** Gives the new name to every key of an instance, snapshot, stack, profile or project whose rule names this kind of object. */
export function followRename(tx: Tx, rename: Rename): void {
  for (const table of TABLES)
    for (const [key, { references = [] }] of Object.entries(table.rules))
      for (const reference of references.filter(({ kind }) => kind === rename.kind)) followInKey(tx, table, key, reference, rename);
}

function followInKey(tx: Tx, { table, joins }: ConfigTable, key: string, reference: Reference, { before, after, isMeant }: Rename): void {
  const sql = `SELECT c.id, c.value, p.name AS project FROM ${table} c ${joins} WHERE c.key = ? AND instr(c.value, ?) > 0 ORDER BY c.id`;
  for (const { id, value, project } of tx.all<{ id: number; value: string; project: string }>(sql, key, before)) {
    const renamed = withNewName(value, reference, before, after);
    if (renamed !== value && isMeant?.(project, key) !== false) tx.run(`UPDATE ${table} SET value = ? WHERE id = ?`, renamed, id);
  }
}
