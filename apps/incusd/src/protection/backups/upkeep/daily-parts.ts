/** Without `verify.schedule`, a repository is read in parts, one each day. */
import { pastMs } from '@incus/base/clock.js';
import type { DataPart } from '@incus/drivers/restic/restic-upkeep.js';

const DAY_MS = 86_400_000;
const PARTS = 30;

/** restic checks the whole structure again for each part. After more missed days than this, one run reads everything. */
const PARTS_AT_ONCE = 7;

/**
 * The parts of today and of the days that were missed.
 * @param coveredUntil When the last verification began that reached its end.
 * @returns Undefined: all data.
 */
export function dueParts(coveredUntil: string, nowMs: number): DataPart[] | undefined {
  const today = Math.floor(nowMs / DAY_MS);
  const days = Math.max(1, today - Math.floor((pastMs(coveredUntil, nowMs) ?? 0) / DAY_MS));
  if (days > PARTS_AT_ONCE) return undefined;
  return Array.from({ length: days }, (_, ago) => ({ number: ((today - ago) % PARTS) + 1, of: PARTS }));
}
