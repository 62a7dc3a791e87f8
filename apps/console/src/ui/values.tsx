import { type ReactNode, useEffect, useState } from 'react';
import { formatRelative, formatTime, isNever } from '../text/format.js';

export type Tone = 'neutral' | 'good' | 'warning' | 'bad' | 'info';

export const Badge = ({ tone = 'neutral', children }: { readonly tone?: Tone; readonly children: ReactNode }): ReactNode => (
  <span className={`badge ${tone}`}>{children}</span>
);

const STATUS_TONES: readonly (readonly [RegExp, Tone])[] = [
  [/^(running|ready|online|created|success|resolved|healthy)$/i, 'good'],
  [/^(error|errored|failure|offline|unavailable|blocked|unhealthy)$/i, 'bad'],
  [/^(frozen|freezing|hibernated)$/i, 'info'],
  [/^(pending|evacuated|new|.*ing)$/i, 'warning'],
];

/** A status word of the API, with a coloured dot. */
export function Status({ status, tone }: { readonly status: string; readonly tone?: Tone }): ReactNode {
  return <span className={`status ${tone ?? STATUS_TONES.find(([pattern]) => pattern.test(status))?.[1] ?? 'neutral'}`}>{status}</span>;
}

/** Stands for a value that does not exist. */
export const None = (): ReactNode => <span className="muted">–</span>;

/** `3 hours ago`, with the exact time as its tooltip. */
export function Time({ value, never = 'Never' }: { readonly value: string | null | undefined; readonly never?: string }): ReactNode {
  const [, setMinute] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setMinute((minute) => minute + 1), 60_000);
    return () => clearInterval(timer);
  }, []);
  if (!value || isNever(value)) return <span className="muted">{never}</span>;
  return (
    <time dateTime={value} title={formatTime(value)}>
      {formatRelative(value, Date.now())}
    </time>
  );
}

interface MeterProps {
  readonly label: string;
  readonly used: number;
  readonly total: number;
  readonly format?: (value: number) => string;
  /** In a table, whose column says what it is. */
  readonly hidesLabel?: boolean;
}

export function Meter({ label, used, total, format = String, hidesLabel }: MeterProps): ReactNode {
  const share = total > 0 ? Math.min(used / total, 1) : Number(used > 0);
  const text = `${format(used)} of ${format(total)}`;
  return (
    <div className="meter">
      <div className="meter-text">
        {!hidesLabel && <span>{label}</span>}
        <span className="muted">{text}</span>
      </div>
      <div className="meter-track" role="meter" aria-label={label} aria-valuenow={Math.round(share * 100)} aria-valuetext={text}>
        <div className={share >= 0.95 ? 'bad' : share >= 0.8 ? 'warning' : undefined} style={{ width: `${share * 100}%` }} />
      </div>
    </div>
  );
}

/** Names and values. An entry whose value is undefined or false is left out. */
export function Facts({ facts }: { readonly facts: Readonly<Record<string, ReactNode>> }): ReactNode {
  return (
    <dl className="facts">
      {Object.entries(facts)
        .filter(([, value]) => value !== undefined && value !== false)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value === '' ? <None /> : value}</dd>
          </div>
        ))}
    </dl>
  );
}

/** One large figure. Put several into `<div className="figures">`. */
export function Figure({
  label,
  children,
  note,
}: {
  readonly label: string;
  readonly children: ReactNode;
  readonly note?: ReactNode;
}): ReactNode {
  return (
    <div className="figure">
      <div className="muted">{label}</div>
      <div className="figure-value">{children}</div>
      {note && <div className="muted">{note}</div>}
    </div>
  );
}
