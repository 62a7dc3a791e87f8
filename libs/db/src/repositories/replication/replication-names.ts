import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationEntries } from '@incus/api/instances/replication-config.js';
import type { Tx } from '../../store/store.js';

/** Makes every `replication.members` follow the rename of a member, or of a group with its `@`. */
export function renameInReplication(tx: Tx, before: string, after: string): void {
  for (const table of ['instances_config', 'profiles_config', 'instances_snapshots_config']) {
    const sql = `SELECT DISTINCT value FROM ${table} WHERE key = ? ORDER BY value`;
    for (const { value } of tx.all<{ value: string }>(sql, REPLICATION_MEMBERS)) {
      const entries = replicationEntries({ [REPLICATION_MEMBERS]: value });
      if (!entries.includes(before)) continue;
      const renamed = entries.map((entry) => (entry === before ? after : entry)).join(',');
      tx.run(`UPDATE ${table} SET value = ? WHERE key = ? AND value = ?`, renamed, REPLICATION_MEMBERS, value);
    }
  }
}
