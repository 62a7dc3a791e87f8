import { formatByteSize } from '@incus/api/values/units.js';
import type { Operation } from '../../operations/operation.js';

/** Clients redraw a line for every change, so a few each second are enough. */
const PROGRESS_INTERVAL_MS = 250;

/** Tells clients how far a transfer is, as Incus words it. */
export function progressOn(operation: Operation, name: string): (bytes: number) => void {
  let startedAtMs = Date.now();
  let announcedAtMs = startedAtMs;
  let before = 0;
  return (bytes) => {
    const nowMs = Date.now();
    // Another step has begun.
    if (bytes < before) startedAtMs = nowMs;
    before = bytes;
    if (nowMs - announcedAtMs < PROGRESS_INTERVAL_MS) return;
    announcedAtMs = nowMs;
    const speed = Math.round((bytes * 1000) / Math.max(1, nowMs - startedAtMs));
    operation.updateMetadata({ fs_progress: `${name}: ${formatByteSize(bytes)} (${formatByteSize(speed)}/s)` });
  };
}
