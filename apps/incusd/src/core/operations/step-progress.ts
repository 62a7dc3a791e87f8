import { clock } from '../clock.js';
import type { Operation } from './operation.js';

/** Clients redraw a line for every event. */
const INTERVAL_MS = 250;

/**
 * Shows the steps of a conversion on an operation, as "Converting: 40%".
 * @param key Clients show only one key whose name ends in `_progress`: use the one that the operation has already.
 */
export function stepProgress(operation: Pick<Operation, 'updateMetadata'> | undefined, key: string): (step: string, share: number) => void {
  let shown = { step: '', text: '', atMs: 0 };
  return (step, share) => {
    const next = { step, text: `${step}: ${Math.min(Math.floor(share * 100), 100)}%`, atMs: clock.nowMs() };
    if (next.text === shown.text || (step === shown.step && share < 1 && next.atMs - shown.atMs < INTERVAL_MS)) return;
    shown = next;
    operation?.updateMetadata({ [key]: next.text });
  };
}
