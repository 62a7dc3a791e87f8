import { byteProgress } from '../../core/operations/byte-progress.js';
import type { Operation } from '../../core/operations/operation.js';

/** Clients redraw a line for every change, so a few each second are enough. */
const PROGRESS_INTERVAL_MS = 250;

/** Tells clients how far a transfer is, as Incus words it. */
export function progressOn(operation: Operation, name: string): (bytes: number) => void {
  return byteProgress(PROGRESS_INTERVAL_MS, (text) => operation.updateMetadata({ fs_progress: `${name}: ${text}` }));
}
