/** The recent orders for routes. They outlast routes and projects, as the CA's rate limits do. */
import type { ConfirmedMs } from '@incus/base/clock.js';
import type { Tx, View } from '../../store/store.js';

export interface NewOrder {
  readonly host: string;
  readonly projectId: number | null;
  readonly caUrl: string;
  /** A digest of the server keys that it depended on. */
  readonly settings: string;
  readonly kind: 'new' | 'renewal';
  /** Its start while it runs, and then its end. */
  readonly atMs: number;
  /** In a row. An order counts as failed from its start, so that crashes back off too. */
  readonly failures: number;
}

export interface OrderOutcome {
  /** `mended`: it failed, and the cause may be gone. */
  readonly state: 'running' | 'issued' | 'failed' | 'mended';
  readonly error: string;
  /** What it depended on outside the database, such as the host's addresses. */
  readonly conditions: string;
  /** For how long the CA wants no further order. */
  readonly pauseMs: number;
}

export interface OrderRecord extends NewOrder, OrderOutcome {
  readonly id: number;
}

const SELECT = `SELECT id, host, project_id AS projectId, ca_url AS caUrl, settings, conditions, kind, at_ms AS atMs, state, failures, error,
  pause_ms AS pauseMs FROM acme_orders WHERE ca_url = ?`;

/** The oldest first. */
export const listOrders = (view: View, caUrl: string): OrderRecord[] => view.all(`${SELECT} ORDER BY id`, caUrl);

export const hostsBeingOrdered = (view: View): string[] =>
  view.all<{ host: string }>("SELECT DISTINCT host FROM acme_orders WHERE state = 'running' ORDER BY host").map(({ host }) => host);

/** @param last The host's latest order, as the caller saw it. @returns Undefined if that has changed. */
export function beginOrder(tx: Tx, order: NewOrder, last: OrderRecord | undefined): number | undefined {
  const latest = tx.get<OrderRecord>(`${SELECT} AND host = ? ORDER BY id DESC`, order.caUrl, order.host);
  if (latest?.id !== last?.id || latest?.state !== last?.state) return undefined;
  // Not `nextId`: its numbers do not rise across leaders.
  const id = (tx.get<{ id: number | null }>('SELECT max(id) AS id FROM acme_orders')?.id ?? 0) + 1;
  tx.run(
    `INSERT INTO acme_orders (id, host, project_id, ca_url, settings, kind, at_ms, failures, state, conditions, error, pause_ms)
    VALUES (?, ?, ?, ?, ?, ?, ?, ?, 'running', '', '', 0)`,
    id,
    order.host,
    order.projectId,
    order.caUrl,
    order.settings,
    order.kind,
    order.atMs,
    order.failures,
  );
  return id;
}

export function endOrder(tx: Tx, id: number, { state, error, conditions, pauseMs }: OrderOutcome, nowMs: number): void {
  const sql = 'UPDATE acme_orders SET state = ?, error = ?, conditions = ?, pause_ms = ?, at_ms = ? WHERE id = ?';
  tx.run(sql, state, error, conditions, pauseMs, nowMs, id);
}

export function markMended(tx: Tx, id: number): void {
  tx.run("UPDATE acme_orders SET state = 'mended' WHERE id = ? AND state = 'failed'", id);
}

const HOUR_MS = 3600_000;

/** Keeps what the rate limits count, and each host's last failure for a week. */
export function pruneOrders(tx: Tx, nowMs: ConfirmedMs): void {
  tx.run(
    `DELETE FROM acme_orders WHERE id IN (SELECT id FROM acme_orders WHERE at_ms < ?
    OR (at_ms < ? AND state <> 'issued' AND id NOT IN (SELECT max(id) FROM acme_orders GROUP BY host, ca_url)) ORDER BY id LIMIT 100)`,
    nowMs - 7 * 24 * HOUR_MS,
    nowMs - 3 * HOUR_MS,
  );
}

export const hasFutureOrders = (view: View, nowMs: number): boolean =>
  view.get('SELECT 1 FROM acme_orders WHERE at_ms > ?', nowMs + HOUR_MS) !== undefined;

/** An order that a wrong clock has dated would block its host until that date. */
export function redateFutureOrders(tx: Tx, nowMs: number): void {
  tx.run('UPDATE acme_orders SET at_ms = ? WHERE id IN (SELECT id FROM acme_orders WHERE at_ms > ? ORDER BY id LIMIT 100)', nowMs, nowMs);
}
