/** Instances that are kept ready for runs are only a cache, so the queries for limits, placement and removals leave them out. */
import { HOLDER_PREFIXES, LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { View } from '../../store/store.js';

const IS_HOLDER = `held.key = '${LIFETIME_KEYS.holder}' AND held.value GLOB '${HOLDER_PREFIXES.ready}*'`;

/** A condition on the instance `i` that leaves them out. */
export const NOT_KEPT_READY = `NOT EXISTS (SELECT 1 FROM instances_config held WHERE held.instance_id = i.id AND ${IS_HOLDER})`;

/** A condition on the instance `i` that finds them by an index. */
export const KEPT_READY = `i.id IN (SELECT held.instance_id FROM instances_config held WHERE ${IS_HOLDER})`;

/** @param counts All instances, by the ID of the member. */
export function withoutKeptReady(view: View, counts: ReadonlyMap<number, number>): ReadonlyMap<number, number> {
  const sql = `SELECT i.node_id AS node, count(*) AS count FROM instances_config held CROSS JOIN instances i ON i.id = held.instance_id
    WHERE ${IS_HOLDER} GROUP BY i.node_id`;
  const real = new Map(counts);
  for (const { node, count } of view.all<{ node: number; count: number }>(sql)) real.set(node, (real.get(node) ?? 0) - count);
  return real;
}
