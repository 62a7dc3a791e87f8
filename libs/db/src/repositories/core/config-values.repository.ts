import type { View } from '../../store/store.js';

export type ConfigEntry = readonly [key: string, value: string];

/** Every key and value in the configuration of any object or device, and of the server. Tables are found by their names. */
export function allConfigEntries(view: View): ConfigEntry[] {
  const tables = view.all<{ name: string }>(
    `SELECT t.name FROM sqlite_schema t WHERE t.type = 'table' AND t.name LIKE '%config'
     AND (SELECT COUNT(*) FROM pragma_table_info(t.name) c WHERE c.name IN ('key', 'value')) = 2`,
  );
  return tables.flatMap(({ name }) =>
    view
      .all<{ key: string; value: string }>(`SELECT DISTINCT key, value FROM "${name}" WHERE value IS NOT NULL`)
      .map(({ key, value }): ConfigEntry => [key, value]),
  );
}
