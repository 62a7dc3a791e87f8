import { createHash } from 'node:crypto';
import { type AuditEntry, type AuditRecord, auditText } from '@incus/api/access/audit.js';
import { CLOCK_TOLERANCE_MS, type ConfirmedMs } from '@incus/base/clock.js';
import type { Tx, View } from '../../store/store.js';

interface Row {
  readonly id: number;
  readonly entry: string;
  readonly hash: string;
}

const record = ({ id, entry, hash }: Row): AuditRecord => ({ id, hash, entry: JSON.parse(entry) as AuditEntry });

export interface AuditQuery {
  /** Only those with greater numbers, from the oldest. Undefined: the newest. */
  readonly after: number | undefined;
  /** Only those with smaller numbers. */
  readonly before?: number | undefined;
  readonly limit: number;
  /** Empty: everybody's. */
  readonly user: string;
}

/** In the order of their numbers. */
export function listAudit(view: View, { after, before = Number.MAX_SAFE_INTEGER, limit, user }: AuditQuery): AuditRecord[] {
  const wanted = "SELECT id, entry, hash FROM audit_log WHERE id > ? AND id < ? AND (? = '' OR json_extract(entry, '$.user') = ?)";
  const order = after === undefined ? 'DESC' : 'ASC';
  const rows = view.all<Row>(`${wanted} ORDER BY id ${order} LIMIT ?`, after ?? 0, before, user, user, limit).map(record);
  return after === undefined ? rows.toReversed() : rows;
}

/** @param entries By a key of their own: one that is there already is not added again. */
export function appendAudit(tx: Tx, entries: ReadonlyMap<string, AuditEntry>): void {
  let { id, hash } = tx.get<Pick<Row, 'id' | 'hash'>>('SELECT id, hash FROM audit_log ORDER BY id DESC LIMIT 1') ?? { id: 0, hash: '' };
  for (const [key, entry] of entries) {
    if (tx.get('SELECT 1 FROM audit_log WHERE key = ?', key) !== undefined) continue;
    const text = JSON.stringify(entry);
    id++;
    hash = createHash('sha256').update(auditText(hash, text)).digest('hex');
    tx.run('INSERT INTO audit_log (id, key, at, entry, hash) VALUES (?, ?, ?, ?, ?)', id, key, entry.at, text, hash);
  }
}

/** The numbers have no gaps, so this reads two rows. */
export const countAudit = (view: View): number =>
  view.get<{ count: number | null }>('SELECT (SELECT max(id) FROM audit_log) - (SELECT min(id) FROM audit_log) + 1 AS count')?.count ?? 0;

export interface AuditRetention {
  readonly nowMs: ConfirmedMs;
  readonly keptMs: number;
  /** The latest that the present can be. */
  readonly latestMs: number;
}

/**
 * Removes the oldest records whose time is over, but never the newest of all. A record from the future is as old as the next valid one.
 * @returns The last that was removed: the log has to say so.
 */
export function pruneAudit(
  tx: Tx,
  { nowMs, keptMs, latestMs }: AuditRetention,
  limit: number,
): Pick<AuditRecord, 'id' | 'hash'> | undefined {
  const [before, latest] = [new Date(nowMs - keptMs).toISOString(), new Date(latestMs + CLOCK_TOLERANCE_MS).toISOString()];
  const old = tx.all<Pick<Row, 'id' | 'hash'> & { readonly at: string }>(
    'SELECT id, hash, at FROM audit_log WHERE id < (SELECT max(id) FROM audit_log) ORDER BY id LIMIT ?',
    limit,
  );
  const kept = old.findIndex(({ at }) => at >= before && at <= latest);
  const candidates = kept < 0 ? old : old.slice(0, kept);
  const end = candidates.at(-1);
  const valid = end && tx.get<{ at: string }>('SELECT at FROM audit_log WHERE id >= ? AND at <= ? ORDER BY id LIMIT 1', end.id, latest);
  const last = valid !== undefined && valid.at < before ? end : candidates.findLast(({ at }) => at < before);
  if (last === undefined) return undefined;
  tx.run('DELETE FROM audit_log WHERE id <= ?', last.id);
  return { id: last.id, hash: last.hash };
}

/** Up to which record an address has everything; 0: nothing. */
export const deliveredAudit = (view: View, url: string): number =>
  view.get<{ delivered: number }>('SELECT delivered FROM audit_deliveries WHERE url = ?', url)?.delivered ?? 0;

/** Only the present address is remembered. */
export function recordAuditDelivery(tx: Tx, url: string, id: number): void {
  tx.run('DELETE FROM audit_deliveries');
  tx.run('INSERT INTO audit_deliveries (url, delivered) VALUES (?, ?)', url, id);
}
