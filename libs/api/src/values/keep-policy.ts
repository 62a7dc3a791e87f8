/** `backups.keep`: which backups stay, such as `7d,4w,12m`. The rules are those of `restic forget`. */
import { quote } from './go-text.js';

const UNITS = { '': 'last', h: 'hourly', d: 'daily', w: 'weekly', m: 'monthly', y: 'yearly' } as const;

export interface KeepRule {
  readonly unit: (typeof UNITS)[keyof typeof UNITS];
  readonly count: number;
}

/** @returns No rule for an empty value, which keeps all; a text for an invalid one. */
function parse(value: string): KeepRule[] | string {
  const rules: KeepRule[] = [];
  for (const part of value.trim() === '' ? [] : value.split(',')) {
    const [, count, letter = ''] = /^\s*([1-9]\d{0,5})([hdwmy]?)\s*$/.exec(part) ?? [];
    if (count === undefined)
      return `Invalid rule ${quote(part)}: use a count of the latest backups, or one with h, d, w, m (months) or y, such as 3,7d,4w`;
    const unit = UNITS[letter as keyof typeof UNITS];
    if (rules.some((rule) => rule.unit === unit)) return `Rule ${quote(part)} repeats the unit of an earlier one`;
    rules.push({ unit, count: Number(count) });
  }
  return rules;
}

export function keepPolicyError(value: string): string | undefined {
  const parsed = parse(value);
  return typeof parsed === 'string' ? parsed : undefined;
}

/** None for an invalid value: that keeps all. */
export function keepRulesOf(value: string): readonly KeepRule[] {
  const parsed = parse(value);
  return typeof parsed === 'string' ? [] : parsed;
}

/** A policy that keeps all that either does. It is `first` itself if that is enough. */
export function widerPolicy(first: string, second: string): string {
  const [own, others] = [keepRulesOf(first), keepRulesOf(second)];
  if (own.length === 0) return first;
  // An empty value would give way to that of a profile.
  if (others.length === 0) return '999999';
  const countOf = (rules: readonly KeepRule[], unit: KeepRule['unit']): number => rules.find((rule) => rule.unit === unit)?.count ?? 0;
  if (others.every(({ unit, count }) => countOf(own, unit) >= count)) return first;
  return Object.entries(UNITS)
    .map(([letter, unit]) => ({ letter, count: Math.max(countOf(own, unit), countOf(others, unit)) }))
    .flatMap(({ letter, count }) => (count === 0 ? [] : `${count}${letter}`))
    .join(',');
}
