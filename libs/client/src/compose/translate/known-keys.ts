import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';

type Advice = Readonly<Record<string, string>>;

/** A problem for every key of a map that is not one of these. Keys that begin with `x-` are for other programs. */
export const unknownKeys = (value: YamlValue, known: readonly string[], advice: Advice = {}): string[] =>
  [...value.entries(known)]
    .filter(([key]) => !known.includes(key) && !key.startsWith('x-'))
    .map(([key, entry]) =>
      entry.problem(`not supported. ${Object.hasOwn(advice, key) ? advice[key] : 'Check its spelling, or remove it'}`),
    );

/** @throws Error that names all {@link unknownKeys} */
export function requireKnownKeys(value: YamlValue, known: readonly string[], advice?: Advice): void {
  const problems = unknownKeys(value, known, advice);
  if (problems.length > 0) throw new Error(problems.join('\n'));
}

/** @returns The text, which may be empty. @throws Error for any other than these */
export function oneOf(
  value: YamlValue,
  known: readonly string[],
  advice = `Use ${known.join(', ').replace(/, (?!.*, )/, ' or ')}`,
): string {
  const text = value.text();
  return text === '' || known.includes(text) ? text : value.fail(`${quote(text)} is not supported. ${advice}`);
}

export const prefixed = (prefix: string, map: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(map).map(([key, value]) => [prefix + key, value]));

/** Leaves out the keys without a value. */
export const given = (config: Readonly<Record<string, string | false | undefined>>): ConfigMap =>
  Object.fromEntries(Object.entries(config).flatMap(([key, value]) => (value ? [[key, value]] : [])));

export const isSet = (value: YamlValue): boolean => value.isGiven && (value.kind !== 'scalar' || value.text() !== '');

export function numberOf(value: YamlValue): number {
  const number = Number(value.text());
  return Number.isFinite(number) ? number : value.fail(`expected a number, not ${quote(value.text())}`);
}

const SIZE = /^(\d+(?:\.\d+)?) ?([kmgt]?)i?b?$/i;

/** Docker's units are binary. */
export function bytesOf(value: YamlValue): number {
  const [, count, unit = ''] = SIZE.exec(value.text()) ?? value.fail('expected a size such as 512m or 2g');
  return Math.round(Number(count) * 1024 ** (unit === '' ? 0 : 'kmgt'.indexOf(unit.toLowerCase()) + 1));
}

export const sizeText = (bytes: number): string => (bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}MiB` : `${bytes}B`);

/** Empty for no size, and for 0, which Docker takes as its default. */
export const sizeOf = (value: YamlValue): string => (isSet(value) && bytesOf(value) > 0 ? sizeText(bytesOf(value)) : '');
