import type { View } from '../../store/store.js';

/** Host ids that an instance was given for itself, when it started last. */
export interface IsolatedMap {
  readonly instanceId: number;
  /** First of them. */
  readonly base: number;
  /** The whole map, as `volatile.idmap.next` has it. */
  readonly map: string;
}

/** Of all instances of a member that have such ids. */
export const listIsolatedMaps = (view: View, nodeId: number): IsolatedMap[] =>
  view.all<IsolatedMap & Record<string, unknown>>(
    `SELECT i.id AS instanceId, CAST(b.value AS INTEGER) AS base, coalesce(m.value, '[]') AS map
     FROM instances i JOIN instances_config b ON b.instance_id = i.id AND b.key = 'volatile.idmap.base' AND b.value <> '0'
     LEFT JOIN instances_config m ON m.instance_id = i.id AND m.key = 'volatile.idmap.next'
     WHERE i.node_id = ? ORDER BY i.id`,
    nodeId,
  );
