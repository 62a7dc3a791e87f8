import { type ReactNode, useEffect, useRef, useState } from 'react';
import Plot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { useCell } from '../api/cell.js';
import { formatTime } from '../text/format.js';
import { colourOf, isDark } from '../ui/theme.js';

export interface Line {
  readonly label: string;
  readonly values: readonly (number | null)[];
}

interface TimeChartProps {
  readonly title: string;
  /** Seconds since 1970, and seconds between values. */
  readonly start: number;
  readonly step: number;
  /** One or two. */
  readonly lines: readonly Line[];
  readonly format: (value: number) => string;
  /** Ticks at powers of two. */
  readonly isBytes: boolean;
  /** The scale reaches at least this far. */
  readonly least: number;
  /** Such as `of 4 GiB`. */
  readonly note?: string | undefined;
}

const HEIGHT = 150;
const COLOURS = ['--chart-1', '--chart-2'];
const BINARY_STEPS = Array.from({ length: 51 }, (_value, power) => 2 ** power);
const DAY = 86_400;

export function TimeChart({ title, start, step, lines, format, isBytes, least, note }: TimeChartProps): ReactNode {
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<Plot>(undefined);
  const [pointed, setPointed] = useState<number>();
  const dark = useCell(isDark);
  const count = lines.length;

  useEffect(() => {
    const element = frame.current!;
    const axis = { stroke: colourOf('--text-muted'), font: `11px ${colourOf('--font')}`, ticks: { show: false } };
    const options: Plot.Options = {
      width: element.clientWidth,
      height: HEIGHT,
      padding: [8, 12, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: 'usage' } },
      scales: { y: { range: (_plot, _min, max) => [0, Math.max((max ?? 0) * 1.15, least)] } },
      axes: [
        {
          ...axis,
          grid: { show: false },
          size: 24,
          space: 80,
          values: (_plot, ticks, _axis, _space, gap) => ticks.map((time) => tickOf(time, gap)),
        },
        {
          ...axis,
          grid: { stroke: colourOf('--border'), width: 1 },
          size: 68,
          space: 28,
          values: (_plot, ticks) => ticks.map(format),
          ...(isBytes && { incrs: BINARY_STEPS }),
        },
      ],
      series: [{}, ...COLOURS.slice(0, count).map((token) => seriesOf(colourOf(token)))],
      hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? undefined)] },
    };
    const created = new Plot(options, undefined, element);
    plot.current = created;
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [dark, count, format, isBytes, least]);

  useEffect(() => {
    const times = (lines[0]?.values ?? []).map((_value, index) => start + index * step);
    plot.current?.setData([times, ...lines.map(({ values }) => [...values])]);
  }, [dark, start, step, lines, format, isBytes, least]);

  const latest = lines[0]?.values.findLastIndex((value) => value !== null) ?? -1;
  return (
    <figure className="chart">
      <figcaption>
        <strong>{title}</strong>
        <span className="grow muted">{pointed !== undefined && formatTime((start + pointed * step) * 1000)}</span>
        {lines.map(({ label, values }, index) => {
          const value = values[pointed ?? latest];
          return (
            <span key={label} className={count > 1 ? `legend line-${index + 1}` : undefined}>
              {count > 1 && <span className="muted">{label} </span>}
              {typeof value === 'number' ? format(value) : '–'}
            </span>
          );
        })}
        {note && <span className="muted">{note}</span>}
      </figcaption>
      <div ref={frame} className="chart-frame" aria-hidden />
      {latest < 0 && <p className="chart-empty muted">Nothing measured in this time</p>}
    </figure>
  );
}

const seriesOf = (colour: string): Plot.Series => ({
  stroke: colour,
  fill: `${colour}1f`,
  width: 1.5,
  // A value between two gaps has no line, so it gets a dot.
  points: { show: false, size: 4, fill: colour, filter: ({ data }, series) => lonePoints([...(data[series] ?? [])]) },
});

const lonePoints = (values: readonly (number | null | undefined)[]): number[] =>
  values.flatMap((value, index) =>
    typeof value === 'number' && typeof values[index - 1] !== 'number' && typeof values[index + 1] !== 'number' ? [index] : [],
  );

function tickOf(seconds: number, gap: number): string {
  const parts: Intl.DateTimeFormatOptions =
    gap < DAY ? { timeStyle: 'short' } : gap < 28 * DAY ? { month: 'short', day: 'numeric' } : { month: 'short' };
  return new Date(seconds * 1000).toLocaleString(undefined, parts);
}
