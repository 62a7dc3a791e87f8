import { localZone } from '../output/dates.js';
import { quoted } from '../output/go-text.js';
import type { TimeZone } from '../output/zone-rule.js';

const TIME = /^(\d{4})[-/](\d\d)[-/](\d\d)(?:[T ](\d?\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)? ?([A-Z]+|[-+]\d\d(?::?\d\d)?)?)?$/i;
const DAY_MS = 86_400_000;

/**
 * The last millisecond that a time covers: a date covers its day, and `13:00` its minute, as tables show 13:00:27. Takes RFC 3339,
 * `2026-12-01 13:00`, `2026/12/01 13:00 CET` and `2026-12-01`. A time without a zone is local.
 */
export function endOfTime(text: string, zone: TimeZone = localZone()): number {
  const invalid = (reason: string): Error => new Error(`Invalid time ${quoted(text)}: ${reason}`);
  const match = TIME.exec(text.trim());
  if (match === null) throw invalid('use a form such as "2026-12-01", "2026-12-01 13:00" or "2026-12-01T13:00:00Z"');
  const [, year, month, day, hour = '23', minute = '59', second = '59', fraction = '999', zoneName] = match;
  const clock = `${year!}-${month!}-${day!}T${hour.padStart(2, '0')}:${minute}:${second}.${fraction.padEnd(3, '0').slice(0, 3)}Z`;
  const clockMs = Date.parse(clock);
  if (Number.isNaN(clockMs) || new Date(clockMs).toISOString() !== clock) throw invalid('no such date or time of day');
  const fixed = zoneName === undefined ? undefined : offsetMinutesOf(zoneName);
  if (fixed !== undefined) return clockMs - fixed * 60_000;
  // When the clocks go back, an hour comes twice: the name of the zone says which, or else the later one counts.
  const stateAt = (ms: number) => zone(Math.floor(ms / 1000));
  const moments = [clockMs - DAY_MS, clockMs + DAY_MS].flatMap((near) => {
    const { offsetSeconds, name } = stateAt(near);
    const moment = clockMs - offsetSeconds * 1000;
    const fits = zoneName === undefined ? stateAt(moment).offsetSeconds === offsetSeconds : name === zoneName.toUpperCase();
    return fits ? [moment] : [];
  });
  if (moments.length > 0) return Math.max(...moments);
  throw invalid(
    zoneName === undefined ? 'the local clocks skip that time' : `${zoneName} is not the local time zone. Use an offset such as +01:00`,
  );
}

function offsetMinutesOf(zoneName: string): number | undefined {
  if (/^(Z|UTC|GMT)$/i.test(zoneName)) return 0;
  const [, sign, hours, minutes = '0'] = /^([-+])([01]\d|2[0-3]):?([0-5]\d)?$/.exec(zoneName) ?? [];
  return sign === undefined ? undefined : (sign === '-' ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
}
