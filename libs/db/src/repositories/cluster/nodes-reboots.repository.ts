/** The members of the running or the last rolling reboot. Each member advances only its own row. */
import type { MemberReboot } from '@incus/api/cluster/reboot.js';
import type { Tx, View } from '../../store/store.js';

export interface RebootRecord extends Readonly<MemberReboot> {
  readonly id: number;
  readonly nodeId: number;
  /** While `rebooting`: the boot ID of the host that is still to go down. */
  readonly hostBoot: string;
}

export const listReboots = (view: View): RebootRecord[] =>
  view.all(
    `SELECT r.id, r.node_id AS nodeId, n.name AS member, r.state AS status, r.host_boot AS hostBoot, r.message
     FROM nodes_reboots r JOIN nodes n ON n.id = r.node_id ORDER BY r.position`,
  );

export function replaceReboots(tx: Tx, nodeIds: readonly number[]): void {
  tx.run('DELETE FROM nodes_reboots');
  const sql = "INSERT INTO nodes_reboots (id, node_id, position, state, host_boot, message) VALUES (?, ?, ?, 'asked', '', '')";
  for (const [position, nodeId] of nodeIds.entries()) tx.run(sql, tx.nextId('nodes_reboots'), nodeId, position);
}

export const cancelPendingReboots = (tx: Tx): void =>
  void tx.run("UPDATE nodes_reboots SET state = 'cancelled', message = '' WHERE state IN ('asked', 'waiting')");

/** A failure cancels the rest. @returns False if the row has been deleted, or has a different status by now. */
export function changeReboot(
  tx: Tx,
  before: RebootRecord,
  changes: Partial<Pick<RebootRecord, 'status' | 'hostBoot' | 'message'>>,
): boolean {
  const { status, hostBoot, message } = { ...before, message: '', ...changes };
  if (tx.get('SELECT 1 FROM nodes_reboots WHERE id = ? AND state = ?', before.id, before.status) === undefined) return false;
  tx.run('UPDATE nodes_reboots SET state = ?, host_boot = ?, message = ? WHERE id = ?', status, hostBoot, message, before.id);
  if (status === 'failed') cancelPendingReboots(tx);
  return true;
}
