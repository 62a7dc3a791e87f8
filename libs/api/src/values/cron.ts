import { quote } from './go-text.js';
import { LIST_LIMITS } from './list-limits.js';

/** What is wrong with a snapshot schedule, or undefined: cron expressions or aliases, separated by comma and space. */
export function scheduleError(value: string, aliases: readonly string[]): string | undefined {
  const most = LIST_LIMITS.configCharacters;
  if (value.length > most) return `Schedule is too long: at most ${most} characters are allowed`;
  for (const trigger of value.toLowerCase().split(', ')) {
    if (aliases.includes(trigger)) continue;
    const fields = trigger.split(' ');
    if (fields.length !== 5) return 'Schedule must be of the form: <minute> <hour> <day-of-month> <month> <day-of-week>';
    for (const [index, bounds] of BOUNDS.entries()) {
      const error = fieldError(fields[index] ?? '', bounds);
      if (error !== undefined) return `Error parsing schedule: ${error}`;
    }
  }
  return undefined;
}

interface Bounds {
  readonly least: number;
  readonly most: number;
  readonly names: readonly string[];
  /** Number of the first name. */
  readonly nameBase: number;
}

const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const DAYS = ['sun', 'mon', 'tue', 'wed', 'thu', 'fri', 'sat'];

const BOUNDS: readonly Bounds[] = [
  { least: 0, most: 59, names: [], nameBase: 0 },
  { least: 0, most: 23, names: [], nameBase: 0 },
  { least: 1, most: 31, names: [], nameBase: 0 },
  { least: 1, most: 12, names: MONTHS, nameBase: 1 },
  // Sunday is 0 and 7.
  { least: 0, most: 7, names: DAYS, nameBase: 0 },
];

function fieldError(field: string, bounds: Bounds): string | undefined {
  for (const part of field.split(',')) {
    if (part === '') continue;
    const error = rangeError(part, bounds);
    if (error !== undefined) return error;
  }
  return undefined;
}

/** `*`, `5`, `1-5`, each with an optional `/step`. */
function rangeError(text: string, bounds: Bounds): string | undefined {
  const [range = '', step, ...moreSteps] = text.split('/');
  const [low = '', high, ...moreEnds] = range.split('-');
  if (moreSteps.length > 0) return `too many slashes: ${text}`;
  if (moreEnds.length > 0) return `too many hyphens: ${text}`;
  const isEvery = low === '*' || low === '?';
  const start = isEvery ? bounds.least : numberOf(low, bounds);
  const given = high === undefined ? start : numberOf(high, bounds);
  const isOpen = isEvery || (step !== undefined && high === undefined);
  const end = isOpen ? bounds.most : given;
  if (start === undefined) return notANumber(low);
  if (end === undefined) return notANumber(high ?? '');
  if (start < bounds.least) return `beginning of range (${start}) below minimum (${bounds.least}): ${text}`;
  if (end > bounds.most) return `end of range (${end}) above maximum (${bounds.most}): ${text}`;
  if (start > end) return `beginning of range (${start}) beyond end of range (${end}): ${text}`;
  if (step === undefined) return undefined;
  if (!/^[0-9]+$/.test(step)) return notANumber(step);
  return Number(step) === 0 ? `step of range should be a positive number: ${text}` : undefined;
}

function numberOf(text: string, bounds: Bounds): number | undefined {
  const named = bounds.names.indexOf(text);
  if (named >= 0) return named + bounds.nameBase;
  return /^[0-9]+$/.test(text) ? Number(text) : undefined;
}

const notANumber = (text: string): string => `failed to parse int from ${text}: strconv.Atoi: parsing ${quote(text)}: invalid syntax`;
