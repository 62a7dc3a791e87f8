import { readFileSync } from 'node:fs';
import { parseZoneRule, type TimeZone, type ZoneState } from './zone-rule.js';

const ZONE_DIRECTORIES = ['/usr/share/zoneinfo', '/usr/share/lib/zoneinfo', '/usr/lib/locale/TZ', '/etc/zoneinfo'];
const UTC: TimeZone = () => ({ offsetSeconds: 0, name: 'UTC' });

/**
 * The zone that `TZ` names, as Go reads it: unset means /etc/localtime; otherwise it is a zone name or an absolute path, with an optional
 * colon in front. An empty value, and any that names no zone file, means UTC.
 */
export function timeZoneOf(tz: string | undefined): TimeZone {
  const name = tz?.replace(/^:/, '') ?? '/etc/localtime';
  if (name === '' || name === 'UTC') return UTC;
  for (const path of name.startsWith('/') ? [name] : ZONE_DIRECTORIES.map((directory) => `${directory}/${name}`)) {
    try {
      return parseZoneFile(readFileSync(path));
    } catch {
      // Missing, unreadable or no zone file: Go tries the next place, too.
    }
  }
  return UTC;
}

const HEADER_BYTES = 44;

/** Reads the TZif format (RFC 8536). @throws Error for any other content */
function parseZoneFile(bytes: Uint8Array): TimeZone {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const text = (start: number, end: number): string => String.fromCharCode(...bytes.subarray(start, end));
  if (text(0, 4) !== 'TZif') throw new Error('Not a time zone file');
  // From version 2 on, the data is repeated with times of 64 bits.
  const first = blockAt(view, 0, 4);
  const block = bytes[4] === 0 ? first : blockAt(view, first.end, 8);
  const stateAt = (index: number): ZoneState => {
    const at = block.states + 6 * index;
    const name = block.names + view.getUint8(at + 5);
    return { offsetSeconds: view.getInt32(at), name: text(name, bytes.indexOf(0, name)) };
  };
  const changes = Array.from({ length: block.count }, (_, index) => ({
    seconds: block === first ? view.getInt32(block.times + 4 * index) : Number(view.getBigInt64(block.times + 8 * index)),
    state: stateAt(view.getUint8(block.indexes + index)),
  }));
  const initial = stateAt(0);
  const rule = parseZoneRule(text(block.end, bytes.length).trim());
  return (seconds) => {
    const index = changes.findLastIndex((change) => change.seconds <= seconds);
    return index === changes.length - 1 && rule !== undefined ? rule(seconds) : (changes[index]?.state ?? initial);
  };
}

/** The number of transitions in a data block, and the positions of its parts. */
function blockAt(view: DataView, start: number, timeBytes: number) {
  const counted = (field: number): number => view.getUint32(start + 20 + 4 * field);
  const count = counted(3);
  const times = start + HEADER_BYTES;
  const indexes = times + count * timeBytes;
  const states = indexes + count;
  const names = states + 6 * counted(4);
  return { count, times, indexes, states, names, end: names + counted(5) + counted(2) * (timeBytes + 4) + counted(1) + counted(0) };
}

/** Windows has no zone files, and Go ignores `TZ` there. The zone is named by its abbreviation if English has one, else by its offset. */
export const windowsZone: TimeZone = (seconds) => {
  const date = new Date(seconds * 1000);
  const offsetSeconds = -60 * date.getTimezoneOffset();
  const names = ['en-US', 'en-GB', 'en-AU', 'en-NZ', 'en-IN', 'en-ZA'].map(
    (locale) => new Intl.DateTimeFormat(locale, { timeZoneName: 'short' }).formatToParts(date).at(-1)!.value,
  );
  const clock = new Date(Math.abs(offsetSeconds) * 1000)
    .toISOString()
    .slice(11, 16)
    .replace(/:(00)?/, '');
  return { offsetSeconds, name: names.find((name) => /^[A-Z]{3,5}$/.test(name)) ?? `${offsetSeconds < 0 ? '-' : '+'}${clock}` };
};
