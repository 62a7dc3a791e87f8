import { conflict, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { HealthFinding } from '@incus/api/cluster/health.js';
import type { NotificationType } from '@incus/api/cluster/notification-target.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Tx, View } from '../../store/store.js';

/** The findings of one check about one object, as a target was last told. */
export interface ReportedFinding extends Pick<HealthFinding, 'check' | 'severity' | 'member' | 'entity_url' | 'message'> {
  readonly count: number;
}

/** What a target has received. */
export interface Delivery {
  readonly reported: readonly ReportedFinding[];
  /** It has the events up to this revision of the database. */
  readonly revision: number;
  /** Of the last attempt. */
  readonly error: string;
}

export interface NotificationTargetRecord extends Delivery {
  readonly id: number;
  readonly name: string;
  readonly type: NotificationType;
  readonly description: string;
  readonly config: ConfigMap;
  readonly secrets: ConfigMap;
}

type JsonColumn = 'config' | 'secrets' | 'reported';
type Row = Omit<NotificationTargetRecord, JsonColumn> & Record<JsonColumn, string>;

export function listNotificationTargets(view: View): NotificationTargetRecord[] {
  return view.all<Row>('SELECT * FROM notification_targets ORDER BY name').map((row) => ({
    ...row,
    config: JSON.parse(row.config) as ConfigMap,
    secrets: JSON.parse(row.secrets) as ConfigMap,
    reported: JSON.parse(row.reported) as ReportedFinding[],
  }));
}

/** @throws Fault `not-found` */
export function getNotificationTarget(view: View, name: string): NotificationTargetRecord {
  const found = listNotificationTargets(view).find((target) => target.name === name);
  if (found === undefined) throw notFound(`Notification target ${quote(name)} not found`, coded('missing notification target'));
  return found;
}

/** It gets no event from before. @throws Fault `conflict` */
export function insertNotificationTarget(tx: Tx, target: Omit<NotificationTargetRecord, 'id' | keyof Delivery>): void {
  const { name, type, description, config, secrets } = target;
  if (tx.get('SELECT 1 FROM notification_targets WHERE name = ?', name) !== undefined)
    throw conflict(`Notification target ${quote(name)} already exists`, coded('name-taken'));
  tx.run(
    `INSERT INTO notification_targets (id, name, type, description, config, secrets, reported, revision, error)
      VALUES (?, ?, ?, ?, ?, ?, '[]', ?, '')`,
    ...[tx.nextId('notification_targets'), name, type, description, JSON.stringify(config), JSON.stringify(secrets), tx.revision],
  );
}

export function updateNotificationTarget(tx: Tx, { id, description, config, secrets }: NotificationTargetRecord): void {
  const sql = 'UPDATE notification_targets SET description = ?, config = ?, secrets = ? WHERE id = ?';
  tx.run(sql, description, JSON.stringify(config), JSON.stringify(secrets), id);
}

export function recordDelivery(tx: Tx, id: number, { reported, revision, error }: Delivery): void {
  tx.run(
    'UPDATE notification_targets SET reported = ?, revision = ?, error = ? WHERE id = ?',
    JSON.stringify(reported),
    revision,
    error,
    id,
  );
}

export function deleteNotificationTarget(tx: Tx, id: number): void {
  tx.run('DELETE FROM notification_targets WHERE id = ?', id);
}
