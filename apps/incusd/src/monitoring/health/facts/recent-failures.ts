import type { FailedEnd } from '../../../instances/ends/failed-ends.js';

const RECENT_MS = 3600_000;
/** Fewer restarts in a row are the restart policy at work. */
const LOOP_RESTARTS = 3;

/** Whether a failure deserves a warning: a crash loop, or a memory kill that nobody has dealt with. */
export function needsAttention({ end, isApplication }: FailedEnd, isRunning: boolean, nowMs: number): boolean {
  if (nowMs - Date.parse(end.at) > RECENT_MS) return false;
  const isRestarted = end.action === 'restart';
  if (end.reason !== 'out-of-memory') return isRestarted && end.restarts >= LOOP_RESTARTS;
  const isLimitChanged = end.memory_limit !== undefined && end.raised_limit === undefined;
  // A stopped application container is a finding of its own, which a user can dismiss.
  return !isLimitChanged && (isRestarted || (!isRunning && !isApplication));
}
