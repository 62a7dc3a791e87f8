import type { Tx, View } from '../../store/store.js';

/** `given-up`: another member went on alone without it. */
export type LeavingReason = 'removed' | 'given-up';

/** Somebody who was a member once, and may not know that it is none any more. */
export interface FormerNode {
  /** Its id in the log, which nobody ever has again. */
  readonly member: string;
  readonly name: string;
  /** Lower-case hex SHA-256 of its certificate. */
  readonly fingerprint: string;
  readonly reason: LeavingReason;
  /** RFC 3339. */
  readonly leftAt: string;
}

/** Who comes back does so soon, or after a repair. The oldest are forgotten: they are not listened to, and not told why. */
const FORMER_MAX = 1000;

export const listFormerNodes = (view: Pick<View, 'all'>): FormerNode[] =>
  view.all<FormerNode>('SELECT member, name, fingerprint, reason, left_at AS leftAt FROM nodes_former ORDER BY id');

export function rememberFormerNode(tx: Tx, { member, name, fingerprint, reason, leftAt }: FormerNode): void {
  if (tx.get('SELECT 1 FROM nodes_former WHERE member = ?', member) !== undefined) return;
  tx.run(
    'DELETE FROM nodes_former WHERE id IN (SELECT id FROM nodes_former ORDER BY left_at DESC, id DESC LIMIT -1 OFFSET ?)',
    FORMER_MAX - 1,
  );
  tx.run(
    'INSERT INTO nodes_former (id, member, name, fingerprint, reason, left_at) VALUES (?, ?, ?, ?, ?, ?)',
    tx.nextId('nodes_former'),
    member,
    name,
    fingerprint,
    reason,
    leftAt,
  );
}
