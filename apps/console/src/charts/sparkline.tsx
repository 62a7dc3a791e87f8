import type { ReactNode } from 'react';
import { firstShown } from './measured.js';

const [WIDTH, HEIGHT] = [88, 22];
const STEPS_MIN = 3;

interface SparklineProps {
  /** Oldest first. Null is a gap. */
  readonly values: readonly (number | null)[];
  /** The scale reaches at least this far, so that noise near zero stays flat. */
  readonly least: number;
}

/** Decoration beside a figure. */
export function Sparkline({ values: all, least }: SparklineProps): ReactNode {
  const values = all.slice(firstShown([all], STEPS_MIN));
  const top = Math.max(least, ...values.map((value) => value ?? 0));
  const xOf = (index: number): string => (1 + (index * (WIDTH - 2)) / Math.max(values.length - 1, 1)).toFixed(1);
  const yOf = (value: number): string => (HEIGHT - 2 - (value / top) * (HEIGHT - 4)).toFixed(1);
  // `h0` with round caps draws a lone point as a dot.
  const line = values.map((value, index) =>
    value === null ? '' : typeof values[index - 1] === 'number' ? `L${xOf(index)} ${yOf(value)}` : `M${xOf(index)} ${yOf(value)}h0`,
  );
  return (
    <svg className="sparkline" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} width={WIDTH} height={HEIGHT} aria-hidden>
      <path className="sparkline-base" d={`M1 ${yOf(0)}H${WIDTH - 1}`} />
      <path d={line.join('')} />
    </svg>
  );
}
