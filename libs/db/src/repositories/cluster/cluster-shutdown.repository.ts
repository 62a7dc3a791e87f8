/** The members of the running or the last `incus cluster shutdown`. See docs/decisions/0094-cold-starts.md. */
import type { Tx, View } from '../../store/store.js';

export interface ShutdownMember {
  readonly nodeId: number;
  readonly name: string;
  readonly state: 'asked' | 'refused' | 'confirmed' | 'stopping' | 'stopped';
  readonly powerOff: boolean;
  /** Identifies the daemon process that has confirmed. The row means nothing to a later one. */
  readonly daemonBoot: string;
  /** Why it has refused, or what has failed while it stopped. */
  readonly message: string;
}

export const listShutdownMembers = (view: View): ShutdownMember[] =>
  view
    .all<Omit<ShutdownMember, 'powerOff'> & { readonly powerOff: number }>(
      `SELECT s.node_id AS nodeId, n.name, s.state, s.power_off AS powerOff, s.daemon_boot AS daemonBoot, s.message
       FROM cluster_shutdown_members s JOIN nodes n ON n.id = s.node_id ORDER BY n.name`,
    )
    .map((row) => ({ ...row, powerOff: row.powerOff !== 0 }));

export function askForShutdown(tx: Tx, nodeIds: readonly number[], powerOff: boolean): void {
  tx.run('DELETE FROM cluster_shutdown_members');
  const sql = "INSERT INTO cluster_shutdown_members (node_id, state, power_off, daemon_boot, message) VALUES (?, 'asked', ?, '', '')";
  for (const nodeId of nodeIds) tx.run(sql, nodeId, Number(powerOff));
}

export function updateShutdownMember(tx: Tx, { nodeId, state, daemonBoot, message }: ShutdownMember): void {
  const sql = 'UPDATE cluster_shutdown_members SET state = ?, daemon_boot = ?, message = ? WHERE node_id = ?';
  tx.run(sql, state, daemonBoot, message, nodeId);
}
