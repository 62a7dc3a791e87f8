/** The member on which the deleted services of a stack have written to paths of the host. Unlike a volume, that data has no row. */
import { isHostDataDisk } from '@incus/api/server/stack.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Tx, View } from '../../store/store.types.js';
import { POLICY_TABLE, stackIdOfService } from './stack-policy.repository.js';

export const HOST_DATA_KEY = 'volatile.host_data_member';

export const writesHostPath = (device: ConfigMap): boolean => isHostDataDisk(device) && !isTrue(device['readonly']);

interface Service {
  readonly id: number;
  readonly nodeId: number;
  readonly expandedDevices: DevicesMap;
}

/** Call it before the deletion of an instance. */
export function keepMemberInStack(tx: Tx, { id, nodeId, expandedDevices }: Service): void {
  const stackId = stackIdOfService(tx, id);
  if (stackId === undefined || !Object.values(expandedDevices).some(writesHostPath)) return;
  tx.run(`DELETE FROM ${POLICY_TABLE} WHERE set_id = ? AND key = ?`, stackId, HOST_DATA_KEY);
  const sql = `INSERT INTO ${POLICY_TABLE} (id, set_id, key, value, is_adopted) VALUES (?, ?, ?, ?, 1)`;
  tx.run(sql, tx.nextId(POLICY_TABLE), stackId, HOST_DATA_KEY, String(nodeId));
}

/** @returns Its name. Undefined also if it has left the cluster. */
export function hostDataMemberOf(view: View, stackId: number): string | undefined {
  const sql = `SELECT n.name FROM ${POLICY_TABLE} c JOIN nodes n ON n.id = CAST(c.value AS INTEGER) WHERE c.set_id = ? AND c.key = ?`;
  return view.get<{ name: string }>(sql, stackId, HOST_DATA_KEY)?.name;
}
