import { findSeries, seriesHoldersOf, takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { listContents } from '../core/repository-contents.js';
import { claimsOf, newSeries } from '../core/series.js';
import type { WorkOrder } from '../core/work-order.js';
import type { AnySubject } from '../core/subjects.js';

/** The series of the next backup. It is stored first, and continues the one that release 0.2.0 has begun. */
export async function seriesFor(
  store: Store,
  { subject, parent }: { readonly subject: AnySubject; readonly parent?: string | undefined },
  order: WorkOrder,
): Promise<string> {
  const stored = store.readNow((view) => findSeries(view, subject));
  if (stored !== undefined) return stored.name;
  const [holder] = store.readNow((view) => seriesHoldersOf(view, subject.kind, [subject.id]));
  const backups = parent === undefined ? [] : (await listContents(order.restic, order.repository, order.signal)).backups;
  const [former] = holder === undefined || holder.lastBackups.length === 0 ? [] : (claimsOf([holder], backups).get(holder)?.all ?? []);
  const fresh = newSeries(subject);
  return store.transaction(async (tx) => {
    if (former !== undefined) takeSeries(tx, subject, former);
    takeSeries(tx, subject, fresh);
    return findSeries(tx, subject)?.name ?? fresh;
  });
}
