import type { Counters, UsageReading } from '@incus/drivers/host/usage/usage-counters.js';
import { clock } from '../../core/clock.js';
import type { Sample } from './round-robin.js';

/** After a longer pause, as of a daemon that was suspended, nothing is claimed about the time between. */
const PAUSE_MS_MAX = 900_000;
/** A first reading has no rates, and stands for this time. */
const MOMENT_MS = 1_000;
/** Above anything real, and far from the limit of a 32-bit float. */
const VALUE_MAX = 1e18;

/** A moment on two clocks: rates use the one that never jumps. */
export interface Moment {
  readonly wallMs: number;
  readonly steadyMs: number;
}

export const now = (): Moment => ({ wallMs: clock.nowMs(), steadyMs: performance.now() });

/** Turns successive readings of one source into samples. */
export class UsageMeter {
  private last: { readonly reading: UsageReading; readonly steadyMs: number } | undefined;

  /** At the last reading. */
  get memoryBytes(): number | undefined {
    return this.last?.reading.memoryBytes;
  }

  sample(reading: UsageReading, { wallMs, steadyMs }: Moment): Sample {
    const passedMs = steadyMs - (this.last?.steadyMs ?? Number.NaN);
    const before = passedMs > 0 && passedMs <= PAUSE_MS_MAX ? this.last?.reading : undefined;
    this.last = { reading, steadyMs };
    const perSecond = (amount: number): number => (amount * 1000) / passedMs;
    const values = [
      perSecond((reading.cpuSeconds ?? Number.NaN) - (before?.cpuSeconds ?? Number.NaN)),
      reading.memoryBytes ?? Number.NaN,
      reading.diskBytes ?? Number.NaN,
      perSecond(growth(before?.readBytes, reading.readBytes)),
      perSecond(growth(before?.writtenBytes, reading.writtenBytes)),
      perSecond(growth(before?.receivedBytes, reading.receivedBytes)),
      perSecond(growth(before?.sentBytes, reading.sentBytes)),
    ];
    return {
      fromMs: wallMs - (before === undefined ? MOMENT_MS : passedMs),
      toMs: wallMs,
      values: values.map((value) => (value >= 0 && value <= VALUE_MAX ? value : Number.NaN)),
    };
  }
}

/** A device that is new, or whose counter was reset, adds nothing this time: it may have come with a long past. */
function growth(before: Counters | undefined, after: Counters | undefined): number {
  if (before === undefined || after === undefined) return Number.NaN;
  let sum = 0;
  for (const [device, count] of after) sum += Math.max(0, count - (before.get(device) ?? count));
  return sum;
}
