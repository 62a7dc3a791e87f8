const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Calendar fields of a minute, in the time zone schedules are meant in. */
interface Minute {
  readonly minute: number;
  readonly hour: number;
  readonly dayOfMonth: number;
  /** 1 to 12. */
  readonly month: number;
  /** 0 is Sunday. */
  readonly dayOfWeek: number;
}

/** How far the host's clocks are ahead of UTC. */
const offsetAt = (ms: number): number => -new Date(ms).getTimezoneOffset() * MINUTE_MS;

function minuteOf(ms: number, offsetMs = offsetAt(ms)): Minute {
  const date = new Date(ms + offsetMs);
  return {
    minute: date.getUTCMinutes(),
    hour: date.getUTCHours(),
    dayOfMonth: date.getUTCDate(),
    month: date.getUTCMonth() + 1,
    dayOfWeek: date.getUTCDay(),
  };
}

/** `M` and `H` stand for a minute and an hour of the instance's own, so that not all of them are copied at once. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ['@hourly', 'M * * * *'],
  ['@daily', 'M H * * *'],
  ['@midnight', 'M 0 * * *'],
  ['@weekly', 'M H * * 0'],
  ['@monthly', 'M H 1 * *'],
  ['@annually', 'M H 1 1 *'],
  ['@yearly', 'M H 1 1 *'],
]);

const triggersOf = (schedule: string): string[] => schedule.toLowerCase().split(', ');

/** Whether a snapshot is wanted each time the instance starts. */
export const isStartupScheduled = (schedule: string): boolean => triggersOf(schedule).includes('@startup');

/**
 * Whether `snapshots.schedule`, cron expressions and aliases separated by comma and space, names this minute. Expressions
 * have been checked when they were set (`libs/api/cron.ts`); one that cannot be read never matches.
 *
 * @param instanceId Decides the minute and hour of aliases.
 */
export const isScheduled = (schedule: string, minuteMs: number, instanceId: number): boolean =>
  expressionsOf(schedule, instanceId).some((fields) => isDueAt(fields, minuteMs));

/** Whether a schedule names any times, as opposed to `@startup` and `@never`. */
export const isTimed = (schedule: string): boolean => expressionsOf(schedule, 0).length > 0;

/** A schedule is searched back this far, because it may name a day that never comes. */
const SEARCHED_MS = 400 * 86_400_000;

/** The last minute in a period that a schedule names. All times are in milliseconds since 1970. */
export function lastScheduledMs(schedule: string, instanceId: number, { afterMs, untilMs }: Period): number | undefined {
  const period = { afterMs: Math.max(afterMs, untilMs - SEARCHED_MS), untilMs };
  const found = expressionsOf(schedule, instanceId).flatMap((fields) => lastMatchMs(fields, period) ?? []);
  return found.length === 0 ? undefined : Math.max(...found);
}

/** The first minute after a time that a schedule names, within 400 days. */
export function nextScheduledMs(schedule: string, instanceId: number, afterMs: number): number | undefined {
  const found = expressionsOf(schedule, instanceId).flatMap((fields) => nextMatchMs(fields, afterMs) ?? []);
  return found.length === 0 ? undefined : Math.min(...found);
}

/** No time zone moves its clocks further for summer time. */
const SHIFT_MS_MAX = 2 * HOUR_MS;

/**
 * As in cron, a time that summer time removes is due when the clocks jump, and a time that occurs twice is due only once.
 * An expression for every hour follows real time instead.
 */
function isDueAt(fields: Fields, ms: number): boolean {
  const offsetMs = offsetAt(ms);
  const earlierOffsetMs = offsetAt(ms - SHIFT_MS_MAX);
  if (offsetMs === earlierOffsetMs || isHourly(fields)) return names(fields, minuteOf(ms));
  const isRepeated = earlierOffsetMs > offsetMs && offsetAt(ms - (earlierOffsetMs - offsetMs)) === earlierOffsetMs;
  if (isRepeated) return false;
  for (let shownMs = Math.min(offsetMs, offsetAt(ms - MINUTE_MS)); shownMs <= offsetMs; shownMs += MINUTE_MS)
    if (names(fields, minuteOf(ms, shownMs))) return true;
  return false;
}

const names = (fields: Fields, at: Minute): boolean => isOnDay(fields, at) && isInHour(fields, at.hour) && isAtMinute(fields, at.minute);

const isHourly = (fields: Fields): boolean => Array.from({ length: 24 }, (_, hour) => isInHour(fields, hour)).every(Boolean);

/** Skips the days and hours that the expression does not name. */
function nextMatchMs(fields: Fields, afterMs: number): number | undefined {
  for (let ms = (Math.floor(afterMs / MINUTE_MS) + 1) * MINUTE_MS; ms < afterMs + SEARCHED_MS;) {
    if (isDueAt(fields, ms)) return ms;
    const at = minuteOf(ms);
    const hours = isOnDay(fields, at) ? Number(!isInHour(fields, at.hour)) : 24 - at.hour;
    ms += safeStepMs(ms, Math.max(1, hours * 60 - at.minute));
  }
  return undefined;
}

interface Period {
  readonly afterMs: number;
  readonly untilMs: number;
}

function lastMatchMs(fields: Fields, { afterMs, untilMs }: Period): number | undefined {
  for (let ms = Math.floor(untilMs / MINUTE_MS) * MINUTE_MS; ms > afterMs;) {
    if (isDueAt(fields, ms)) return ms;
    const at = minuteOf(ms);
    const minutes = isOnDay(fields, at) ? (isInHour(fields, at.hour) ? 0 : at.minute) : at.hour * 60 + at.minute;
    ms += safeStepMs(ms, -minutes - 1);
  }
  return undefined;
}

/** Shortens a step so that a search visits the first minute after each change of the clocks. */
function safeStepMs(ms: number, minutes: number): number {
  const crossesShift = offsetAt(ms + minutes * MINUTE_MS) !== offsetAt(ms);
  return crossesShift && Math.abs(minutes) > 1 ? safeStepMs(ms, Math.trunc(minutes / 2)) : minutes * MINUTE_MS;
}

type Fields = readonly [minute: string, hour: string, dayOfMonth: string, month: string, dayOfWeek: string];

const expressionsOf = (schedule: string, instanceId: number): Fields[] =>
  triggersOf(schedule)
    .map((trigger): readonly string[] => (aliasOf(trigger, instanceId) ?? trigger).split(' '))
    .filter((fields): fields is Fields => fields.length === 5);

const aliasOf = (trigger: string, instanceId: number): string | undefined =>
  ALIASES.get(trigger)
    ?.replace('M', String(spread(instanceId) % 60))
    .replace('H', String(Math.floor(spread(instanceId) / 60) % 24));

/** The same for an instance each time, far apart for neighbours (Knuth's multiplicative hash). */
const spread = (instanceId: number): number => Math.imul(instanceId, 2_654_435_761) >>> 16;

const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'];

function isOnDay(fields: Fields, at: Minute): boolean {
  const [, , dayOfMonth, , dayOfWeek] = fields;
  const onDay = fieldMatches(dayOfMonth, at.dayOfMonth, { least: 1, most: 31, names: [] });
  // Sunday is also 7, but only where that is written: an open range ends with Saturday.
  const weekdays = at.dayOfWeek === 0 ? [0, 7] : [at.dayOfWeek];
  const onWeekday = weekdays.some((day) => fieldMatches(dayOfWeek, day, { least: 0, most: 6, names: DAYS }));
  // Two restricted day fields are alternatives, as in every cron.
  const rightDay = isOpen(dayOfMonth) || isOpen(dayOfWeek) ? onDay && onWeekday : onDay || onWeekday;
  return rightDay && isInMonth(fields, at.month);
}

const isInMonth = ([, , , field]: Fields, month: number): boolean => fieldMatches(field, month, { least: 1, most: 12, names: MONTHS });

const isInHour = ([, field]: Fields, hour: number): boolean => fieldMatches(field, hour, { least: 0, most: 23, names: [] });

const isAtMinute = ([field]: Fields, minute: number): boolean => fieldMatches(field, minute, { least: 0, most: 59, names: [] });

const isOpen = (field: string): boolean => field.split(',').some((part) => part === '*' || part === '?');

interface Bounds {
  readonly least: number;
  readonly most: number;
  readonly names: readonly string[];
}

/** `*`, `5`, `1-5`, `mon`, each with an optional `/step`, in a list. */
function fieldMatches(field: string, value: number, bounds: Bounds): boolean {
  return field.split(',').some((part) => {
    const [range = '', step] = part.split('/');
    const [low = '', high] = range.split('-');
    const isEvery = low === '*' || low === '?';
    const start = isEvery ? bounds.least : numberOf(low, bounds);
    const end = isEvery || (step !== undefined && high === undefined) ? bounds.most : high === undefined ? start : numberOf(high, bounds);
    return value >= start && value <= end && (value - start) % Number(step ?? '1') === 0;
  });
}

/** NaN, which matches nothing, for what is no number. */
function numberOf(text: string, bounds: Bounds): number {
  const named = bounds.names.indexOf(text);
  if (named >= 0) return named + bounds.least;
  return /^[0-9]+$/.test(text) ? Number(text) : Number.NaN;
}
