/** Whether the instances behind the load balancers of mesh networks can serve. The member of each instance writes its row. */
import type { Tx, View } from '../../store/store.js';

export interface BackendRecord {
  readonly instanceId: number;
  /** The member that wrote it. */
  readonly nodeId: number;
  readonly status: 'online' | 'offline';
}

const BACKENDS = 'SELECT instance_id AS instanceId, node_id AS nodeId, status FROM mesh_backends';

export const listBackends = (view: View): BackendRecord[] => view.all(`${BACKENDS} ORDER BY instance_id`);

export const findBackend = (view: View, instanceId: number): BackendRecord | undefined =>
  view.get(`${BACKENDS} WHERE instance_id = ?`, instanceId);

export function putBackend(tx: Tx, { instanceId, nodeId, status }: BackendRecord): void {
  if (tx.run('UPDATE mesh_backends SET node_id = ?, status = ? WHERE instance_id = ?', nodeId, status, instanceId).changes > 0) return;
  const values = [tx.nextId('mesh_backends'), nodeId, status, instanceId];
  tx.run('INSERT INTO mesh_backends (id, node_id, status, instance_id) SELECT ?, ?, ?, id FROM instances WHERE id = ?', ...values);
}

export const deleteBackend = (tx: Tx, instanceId: number): void =>
  void tx.run('DELETE FROM mesh_backends WHERE instance_id = ?', instanceId);
