import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Commit } from '../../store/store.types.js';
import type { View } from '../../store/store.js';
import { parseConfig } from '../core/config-rows.js';

const KEYS: readonly string[] = [LIFETIME_KEYS.deadline, LIFETIME_KEYS.action, LIFETIME_KEYS.expired, LIFETIME_KEYS.holder];

/** The instances of a member that have a deadline or belong to a run, with only the keys that say when and how they end. */
export const listLifetimes = (view: View, nodeId: number): { id: number; config: ConfigMap }[] =>
  view
    .all<{ id: number; config: string }>(
      `SELECT i.id, json_group_object(c.key, c.value) AS config FROM instances i CROSS JOIN instances_config c ON c.instance_id = i.id
       WHERE i.node_id = ? AND c.key IN (?, ?, ?, ?) GROUP BY i.id ORDER BY i.id`,
      nodeId,
      ...KEYS,
    )
    .map(({ id, config }) => ({ id, config: parseConfig(config) }));

/** The instances that may have to end earlier than before, or on a different member. */
export const changedLifetimes = ({ changes }: Commit): number[] =>
  changes.flatMap(({ table, before, after }) => {
    if (after === undefined) return [];
    if (table === 'instances_config') return KEYS.includes(String(after['key'])) ? [Number(after['instance_id'])] : [];
    return table === 'instances' && before !== undefined && before['node_id'] !== after['node_id'] ? [Number(after['id'])] : [];
  });

/** Whether {@link listLifetimes} has this instance. */
export const hasLifetime = (view: View, nodeId: number, id: number): boolean =>
  view.get(
    `SELECT 1 FROM instances i CROSS JOIN instances_config c ON c.instance_id = i.id WHERE i.id = ? AND i.node_id = ? AND c.key IN (?, ?, ?, ?)`,
    id,
    nodeId,
    ...KEYS,
  ) !== undefined;
