/** A zone's offset from UTC, and its abbreviation, at some moment. */
export interface ZoneState {
  readonly offsetSeconds: number;
  readonly name: string;
}

/** @param seconds Since 1970, in UTC. */
export type TimeZone = (seconds: number) => ZoneState;

const NAME = '(?:<([^>]+)>|([A-Za-z]{3,}))';
const CLOCK = '([-+]?\\d+(?::\\d+){0,2})';
const CHANGE = `,(M\\d+\\.\\d\\.\\d|J?\\d+)(?:/${CLOCK})?`;
const RULE = new RegExp(`^${NAME}${CLOCK}(?:${NAME}${CLOCK}?${CHANGE}${CHANGE})?$`);
const HOUR = 3600;
const DAY = 24 * HOUR;

/** Reads the rule at the end of a zone file, such as `CET-1CEST,M3.5.0,M10.5.0/3` (RFC 8536 §3.3). Undefined if it is invalid. */
export function parseZoneRule(text: string): TimeZone | undefined {
  const match = RULE.exec(text);
  if (match === null) return undefined;
  const [, quoted, plain, west, summerQuoted, summerPlain, summerWest, startDay, startClock = '2', endDay, endClock = '2'] = match;
  const standard = { name: quoted ?? plain!, offsetSeconds: -secondsOf(west!) };
  if (startDay === undefined || endDay === undefined) return () => standard;
  const summerOffset = summerWest === undefined ? standard.offsetSeconds + HOUR : -secondsOf(summerWest);
  const summer = { name: summerQuoted ?? summerPlain!, offsetSeconds: summerOffset };
  return (seconds) => {
    const year = new Date(seconds * 1000).getUTCFullYear();
    const start = midnightOf(year, startDay) + secondsOf(startClock) - standard.offsetSeconds;
    const end = midnightOf(year, endDay) + secondsOf(endClock) - summer.offsetSeconds;
    const isSummer = start < end ? seconds >= start && seconds < end : seconds >= start || seconds < end;
    return isSummer ? summer : standard;
  };
}

function secondsOf(clock: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = clock.split(':').map((part) => Math.abs(Number(part)));
  return (clock.startsWith('-') ? -1 : 1) * (hours * HOUR + minutes * 60 + seconds);
}

/** @param day `Mm.w.d`: weekday d of week w (5 is the last) in month m. `Jn`: day n from 1, without February 29. `n`: day n from 0. */
function midnightOf(year: number, day: string): number {
  const at = (month: number, date: number): number => Date.UTC(year, month - 1, date) / 1000;
  if (!day.startsWith('M')) {
    const number = Number(day.replace('J', ''));
    if (!day.startsWith('J')) return at(1, number + 1);
    return number < 60 ? at(1, number) : at(3, number - 59);
  }
  const [month = 1, week = 1, weekday = 0] = day.slice(1).split('.').map(Number);
  const first = at(month, 1);
  const found = first + (((weekday - new Date(first * 1000).getUTCDay() + 7) % 7) + 7 * (week - 1)) * DAY;
  return found < at(month + 1, 1) ? found : found - 7 * DAY;
}
