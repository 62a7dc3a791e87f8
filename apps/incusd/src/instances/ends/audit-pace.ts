import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { isAutomaticRestart } from '../core/end-cause.js';
import { LOOP_MS } from './end-facts.js';

/**
 * Keeps a guest from filling the audit log. Of the restarts that it can cause, only numbers 1, 2, 4, 8 and so on get a record, until an
 * hour has passed without one. It counts by itself, because a guest can reset the count of its ends with a reboot.
 */
export class AuditPace {
  /** By instance ID, in the order of `lastMs`. */
  private readonly loops = new Map<number, { readonly count: number; readonly lastMs: number }>();

  /** @param nowMs Of a monotonic clock. */
  admits(id: number, end: EndFacts, nowMs: number): boolean {
    if (!isAutomaticRestart(end) && end.reason !== 'shared-network') return true;
    for (const [quiet, { lastMs }] of this.loops) {
      if (nowMs - lastMs < LOOP_MS) break;
      this.loops.delete(quiet);
    }
    const count = (this.loops.get(id)?.count ?? 0) + 1;
    this.loops.delete(id);
    this.loops.set(id, { count, lastMs: nowMs });
    return Number.isInteger(Math.log2(count));
  }
}
