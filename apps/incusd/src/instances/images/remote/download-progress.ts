import { formatByteSize } from '@incus/api/values/units.js';
import { clock } from '../../../core/clock.js';
import type { Operation } from '../../../core/operations/operation.js';
import type { OnProgress } from './remote-server.js';

/** Clients redraw a line for every event. */
const INTERVAL_MS = 250;

/** Shows on an operation how far a download is, in the contract's words. */
export function downloadProgress(operation: Operation | undefined, nowMs: () => number = clock.nowMs): OnProgress {
  if (operation === undefined) return () => undefined;
  let nextMs = 0;
  let current = { part: '', startedMs: nowMs() };
  let shown = '';
  return (part, bytes, total) => {
    const now = nowMs();
    if (part !== current.part) {
      current = { part, startedMs: now };
      nextMs = 0;
    }
    const isDone = total !== undefined && bytes >= total;
    if (now < nextMs && !isDone) return;
    nextMs = now + INTERVAL_MS;
    const speed = `${formatByteSize(Math.round((bytes * 1000) / Math.max(now - current.startedMs, 1)))}/s`;
    const amount = total === undefined || total === 0 ? formatByteSize(bytes) : `${Math.floor((bytes * 100) / total)}%`;
    const text = `${part === '' ? '' : `${part}: `}${amount} (${speed})`;
    if (text === shown) return;
    shown = text;
    operation.updateMetadata({ download_progress: text });
  };
}
