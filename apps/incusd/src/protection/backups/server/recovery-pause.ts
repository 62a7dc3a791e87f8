import { conflict } from '@incus/base/fault.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import type { View } from '@incus/db/store/store.js';

/** For work that would take a half-recovered database for the whole. @throws Fault `conflict` */
export function refuseDuringRecovery(view: View, failure: string): void {
  if (isRecovering(view)) throw conflict(`${failure}: its recovery is not finished. Run "incus backup recover data" first`);
}
