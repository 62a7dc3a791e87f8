import { formatByteSize } from '@incus/api/values/units.js';
import { clock } from '../clock.js';

/**
 * Reports a count of bytes with its speed, at most once in `intervalMs`. A count that falls belongs to a new step.
 * @param report `text` is as Incus words it, such as `5MB (1MB/s)`.
 */
export function byteProgress(intervalMs: number, report: (text: string, bytes: number, speed: number) => void): (bytes: number) => void {
  let startedAtMs = clock.nowMs();
  let [reportedAtMs, before] = [startedAtMs, 0];
  return (bytes) => {
    const nowMs = clock.nowMs();
    if (bytes < before) startedAtMs = nowMs;
    before = bytes;
    if (nowMs - reportedAtMs < intervalMs) return;
    reportedAtMs = nowMs;
    const speed = Math.round((bytes * 1000) / Math.max(1, nowMs - startedAtMs));
    report(`${formatByteSize(bytes)} (${formatByteSize(speed)}/s)`, bytes, speed);
  };
}
