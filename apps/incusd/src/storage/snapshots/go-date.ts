/** Parts of a Go time layout, longer ones before those they begin with. */
const PARTS: readonly (readonly [layout: string, write: (date: Date) => string])[] = [
  ['January', (date) => MONTHS[date.getMonth()] ?? ''],
  ['Jan', (date) => (MONTHS[date.getMonth()] ?? '').slice(0, 3)],
  ['Monday', (date) => DAYS[date.getDay()] ?? ''],
  ['Mon', (date) => (DAYS[date.getDay()] ?? '').slice(0, 3)],
  ['MST', (date) => zone(date, '').replace(/^\+0000$/, 'UTC')],
  ['2006', (date) => pad(date.getFullYear(), 4)],
  ['-07:00', (date) => zone(date, ':')],
  ['-0700', (date) => zone(date, '')],
  ['-07', (date) => zone(date, '').slice(0, 3)],
  ['Z07:00', (date) => zone(date, ':').replace(/^\+00:00$/, 'Z')],
  ['Z0700', (date) => zone(date, '').replace(/^\+0000$/, 'Z')],
  ['002', (date) => pad(dayOfYear(date), 3)],
  ['01', (date) => pad(date.getMonth() + 1, 2)],
  ['02', (date) => pad(date.getDate(), 2)],
  ['03', (date) => pad(date.getHours() % 12 || 12, 2)],
  ['04', (date) => pad(date.getMinutes(), 2)],
  ['05', (date) => pad(date.getSeconds(), 2)],
  ['06', (date) => pad(date.getFullYear() % 100, 2)],
  ['15', (date) => pad(date.getHours(), 2)],
  ['PM', (date) => (date.getHours() < 12 ? 'AM' : 'PM')],
  ['pm', (date) => (date.getHours() < 12 ? 'am' : 'pm')],
  ['_2', (date) => String(date.getDate()).padStart(2, ' ')],
  ['1', (date) => String(date.getMonth() + 1)],
  ['2', (date) => String(date.getDate())],
  ['3', (date) => String(date.getHours() % 12 || 12)],
  ['4', (date) => String(date.getMinutes())],
  ['5', (date) => String(date.getSeconds())],
];
const MONTHS = ['January', 'February', 'March', 'April', 'May', 'June', 'July', 'August', 'September', 'October', 'November', 'December'];
const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];

/** Writes a time, in the host's time zone, as Go's reference-time layouts say: `2006-01-02` and so on. */
export function goDate(date: Date, layout: string): string {
  let written = '';
  let rest = layout;
  while (rest !== '') {
    const fraction = /^[.,](0+|9+)(?!\d)/.exec(rest);
    const part = PARTS.find(([known]) => rest.startsWith(known));
    if (fraction !== null) {
      written += fractionOf(date, fraction[0]);
      rest = rest.slice(fraction[0].length);
    } else if (part === undefined) {
      written += rest.charAt(0);
      rest = rest.slice(1);
    } else {
      written += part[1](date);
      rest = rest.slice(part[0].length);
    }
  }
  return written;
}

/** Nines leave out trailing zeros. */
function fractionOf(date: Date, layout: string): string {
  const digits = pad(date.getMilliseconds(), 3)
    .padEnd(layout.length - 1, '0')
    .slice(0, layout.length - 1);
  const kept = layout.charAt(1) === '9' ? digits.replace(/0+$/, '') : digits;
  return kept === '' ? '' : layout.charAt(0) + kept;
}

const pad = (value: number, width: number): string => String(value).padStart(width, '0');

function zone(date: Date, separator: string): string {
  const east = -date.getTimezoneOffset();
  const minutes = Math.abs(east);
  return `${east < 0 ? '-' : '+'}${pad(Math.floor(minutes / 60), 2)}${separator}${pad(minutes % 60, 2)}`;
}

const dayOfYear = (date: Date): number =>
  Math.round((Date.UTC(date.getFullYear(), date.getMonth(), date.getDate()) - Date.UTC(date.getFullYear(), 0, 0)) / 86_400_000);
