import { invalid } from '@incus/base/fault.js';
import { renderTemplate } from '@incus/drivers/image/template/template.js';
import { goDate } from './go-date.js';

const DEFAULT_PATTERN = 'snap%d';

/**
 * Name of the next snapshot by `snapshots.pattern`: a template that knows `creation_date`, and at most one `%d` that
 * counts on from the highest number in use. Without `%d` a name that is taken gets `-0`, `-1`, … at its end.
 *
 * @param taken Names that exist or are being made.
 * @throws Fault for a pattern that cannot be used; the result is not yet checked as a name.
 */
export function nextSnapshotName(pattern: string, taken: readonly string[], now: Date): string {
  const text = render(pattern === '' ? DEFAULT_PATTERN : pattern, now);
  const counters = text.split('%d').length - 1;
  if (counters > 1) throw invalid("Snapshot pattern may contain '%d' only once");
  if (counters === 1) return numbered(text, taken);
  return taken.includes(text) ? numbered(`${text}-%d`, taken) : text;
}

/** As Incus scans names: what follows the counter's suffix is not looked at. */
function numbered(pattern: string, taken: readonly string[]): string {
  const [prefix = '', suffix = ''] = pattern.split('%d');
  const numbers = taken.flatMap((name) => {
    if (!name.startsWith(prefix)) return [];
    const digits = /^[+-]?\d+/.exec(name.slice(prefix.length))?.[0];
    if (digits === undefined || !name.slice(prefix.length + digits.length).startsWith(suffix)) return [];
    return [Number(digits)];
  });
  return `${prefix}${Math.max(-1, ...numbers) + 1}${suffix}`;
}

/** The interpreter of templates knows no dates: they are written out before. */
const DATE = /\{\{-?\s*creation_date\s*\|\s*(?:date|time)\s*:\s*(?:"([^"]*)"|'([^']*)')\s*-?\}\}/g;

function render(pattern: string, now: Date): string {
  const dated = pattern.replace(DATE, (_, double: string | undefined, single: string | undefined) => goDate(now, double ?? single ?? ''));
  if (!dated.includes('{{') && !dated.includes('{%')) return dated;
  return renderTemplate(dated, { creation_date: goDate(now, '2006-01-02 15:04:05.999999999 -0700 MST') });
}
