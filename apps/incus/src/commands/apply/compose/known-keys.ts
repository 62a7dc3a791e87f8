import type { YamlValue } from '../yaml-value.js';

type Advice = Readonly<Record<string, string>>;

/** A problem for every key of a map that is not one of these. Keys that begin with `x-` are for other programs. */
export const unknownKeys = (value: YamlValue, known: readonly string[], advice: Advice = {}): string[] =>
  [...value.entries(known)]
    .filter(([key]) => !known.includes(key) && !key.startsWith('x-'))
    .map(([key, entry]) => entry.problem(`not supported${Object.hasOwn(advice, key) ? `. ${advice[key]}` : ''}`));

/** @throws Error that names all {@link unknownKeys} */
export function requireKnownKeys(value: YamlValue, known: readonly string[], advice?: Advice): void {
  const problems = unknownKeys(value, known, advice);
  if (problems.length > 0) throw new Error(problems.join('\n'));
}

/** A map, or a list of `KEY=VALUE`. A key without a value gives undefined. */
export function pairsOf(value: YamlValue): [string, string | undefined][] {
  if (value.kind !== 'list') return [...value.entries()].map(([key, entry]) => [key, entry.kind === 'missing' ? undefined : entry.text()]);
  return value.texts().map((text) => {
    const at = text.indexOf('=');
    return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
  });
}

/** A list, or its only item. */
export const itemsOf = (value: YamlValue): YamlValue[] => (value.kind === 'scalar' ? [value] : value.items());

const SIZE = /^(\d+(?:\.\d+)?) ?([kmgt]?)i?b?$/i;

/** Docker's units are binary. */
export function bytesOf(value: YamlValue, text = value.text()): string {
  const [, count, unit = ''] = SIZE.exec(text) ?? value.fail('expected a size such as 512m or 2g');
  const bytes = Math.round(Number(count) * 1024 ** (unit === '' ? 0 : 'kmgt'.indexOf(unit.toLowerCase()) + 1));
  return bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}MiB` : `${bytes}B`;
}
