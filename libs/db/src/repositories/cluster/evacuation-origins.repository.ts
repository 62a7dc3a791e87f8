import type { Tx, View } from '../../store/store.js';
import { patchInstanceConfig } from '../instances/instances.repository.js';
import { NODE_STATES } from './nodes.repository.js';

/** Name of the member that an instance left in an evacuation or healing. It returns there when that member is restored. */
export const ORIGIN_KEY = 'volatile.evacuate.origin';

const ORIGINS = `instances i JOIN instances_config c ON c.instance_id = i.id AND c.key = '${ORIGIN_KEY}'`;

/** Ids of the instances on other members that wait for this member's restore. */
export const instancesAwayFrom = (view: View, nodeId: number): number[] =>
  view
    .all<{ id: number }>(
      `SELECT i.id FROM ${ORIGINS} JOIN nodes n ON n.name = c.value WHERE n.id = ? AND i.node_id <> n.id ORDER BY i.id`,
      nodeId,
    )
    .map(({ id }) => id);

/** Instances that no restore brings back, because their origin is not the name of a member. */
export const instancesOfUnknownOrigin = (view: View): { readonly project: string; readonly name: string; readonly origin: string }[] =>
  view.all(
    `SELECT p.name AS project, i.name, c.value AS origin FROM ${ORIGINS} JOIN projects p ON p.id = i.project_id
     WHERE c.value <> '' AND c.value NOT IN (SELECT name FROM nodes) ORDER BY p.name, i.name`,
  );

/** Records that an instance leaves a member. An earlier origin stays for as long as that member is lost or evacuated. */
export function recordOrigin(tx: Tx, instanceId: number, nodeId: number): void {
  const waiting = `SELECT 1 FROM ${ORIGINS} JOIN nodes n ON n.name = c.value WHERE i.id = ?
    AND (n.state <> ? OR n.id IN (SELECT node_id FROM nodes_fences))`;
  if (tx.get(waiting, instanceId, NODE_STATES.created) !== undefined) return;
  const node = tx.get<{ name: string }>('SELECT name FROM nodes WHERE id = ?', nodeId);
  if (node !== undefined) patchInstanceConfig(tx, instanceId, { [ORIGIN_KEY]: node.name });
}

/** Clears the origin of an instance if it is this member. */
export function clearOrigin(tx: Tx, instanceId: number, nodeId: number): void {
  const sql = 'DELETE FROM instances_config WHERE instance_id = ? AND key = ? AND value = (SELECT name FROM nodes WHERE id = ?)';
  tx.run(sql, instanceId, ORIGIN_KEY, nodeId);
}

/** For a member that takes the place of a lost one. */
export const renameOrigin = (tx: Tx, name: string, newName: string): void =>
  void tx.run('UPDATE instances_config SET value = ? WHERE key = ? AND value = ?', newName, ORIGIN_KEY, name);
