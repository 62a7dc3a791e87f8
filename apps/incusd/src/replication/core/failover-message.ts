import { quote } from '@incus/api/values/go-text.js';
import type { FailoverRecord } from '@incus/db/repositories/failovers.repository.js';

export const lostSeconds = ({ lostMs }: FailoverRecord): number => Math.ceil(lostMs / 1000);

export function failoverMessage(failover: FailoverRecord): string {
  const { from, to, takenAt, dropped } = failover;
  const snapshots = dropped.length === 0 ? '' : `, and the snapshots ${dropped.map((name) => quote(name)).join(', ')}`;
  return `Failed over from ${quote(from)} to the copy of ${takenAt} on ${quote(to)}. It lacks at most ${lostSeconds(failover)} s of changes${snapshots}`;
}
