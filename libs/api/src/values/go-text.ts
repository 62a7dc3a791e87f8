/**
 * How the contract's reference implementation (written in Go) prints and reads values inside messages users see.
 * Error texts are part of what clients match on, so they are reproduced to the letter.
 */

/** A value in double quotes, as `%q` prints it. */
export function quote(text: string): string {
  return `"${text.replace(/[^ !#-[\]-~]/gu, (char) => ESCAPES[char] ?? (isPrintable(char) ? char : escapeCode(char)))}"`;
}

export type IntegerKind = 'int64' | 'uint8' | 'uint32' | 'uint64';

/** Outcome of reading an integer: the value, or what is wrong with it. */
export type ParsedInteger = { readonly value: bigint; readonly error?: undefined } | { readonly error: string };

/** @param caller The parser's name inside the error text. */
export function parseInteger(text: string, kind: IntegerKind, caller: 'ParseInt' | 'ParseUint' | 'Atoi'): ParsedInteger {
  const pattern = kind === 'int64' ? /^[+-]?[0-9]+$/ : /^[0-9]+$/;
  if (!pattern.test(text)) return { error: `strconv.${caller}: parsing ${quote(text)}: invalid syntax` };
  // Converting millions of digits takes seconds; 21 are out of every range.
  const value = text.length > 20 && /[1-9][0-9]{20}/.test(text) ? 10n ** 20n : BigInt(text);
  const [least, most] = RANGES[kind];
  if (value < least || value > most) return { error: `strconv.${caller}: parsing ${quote(text)}: value out of range` };
  return { value };
}

/** Whether the contract reads a configuration value or query parameter as true: `true`, `1`, `yes` and `on`, in any case. */
export const isTrue = (value: string | null | undefined): boolean => typeof value === 'string' && TRUE_WORDS.has(value.toLowerCase());

export const isFalse = (value: string | undefined): boolean => value !== undefined && FALSE_WORDS.has(value.toLowerCase());

export const isTrueOrEmpty = (value: string | undefined): boolean => value === undefined || value === '' || isTrue(value);

export const isFalseOrEmpty = (value: string | undefined): boolean => value === undefined || value === '' || isFalse(value);

/**
 * A number with a fixed count of decimals. Differs from toFixed only when the next digit is exactly a half: that goes to the even
 * neighbour, so 1.125 becomes 1.12 and 1.375 becomes 1.38.
 */
export function formatFixed(value: number, decimals: number): string {
  const halves = value * 2 ** (decimals + 1);
  const isTie = Number.isInteger(halves) && halves % 2 !== 0 && Math.abs(halves) < 2 ** 53;
  if (!isTie) return value.toFixed(decimals);
  const scale = 10 ** decimals;
  const below = Math.floor(value * scale);
  return ((below % 2 === 0 ? below : below + 1) / scale).toFixed(decimals);
}

const TRUE_WORDS: ReadonlySet<string> = new Set(['true', '1', 'yes', 'on']);
const FALSE_WORDS: ReadonlySet<string> = new Set(['false', '0', 'no', 'off']);

const RANGES: Readonly<Record<IntegerKind, readonly [bigint, bigint]>> = {
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint8: [0n, 255n],
  uint32: [0n, 2n ** 32n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
};

const ESCAPES: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '\x07': '\\a',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\v': '\\v',
};

const isPrintable = (char: string): boolean => char === ' ' || /^[\p{L}\p{M}\p{N}\p{P}\p{S}]$/u.test(char);

function escapeCode(char: string): string {
  const code = char.codePointAt(0) ?? 0;
  if (code < 0x80) return `\\x${code.toString(16).padStart(2, '0')}`;
  return code < 0x1_0000 ? `\\u${code.toString(16).padStart(4, '0')}` : `\\U${code.toString(16).padStart(8, '0')}`;
}

/** The items of a comma list, as options have them: blanks around items and empty ones do not count. */
export const listItems = (list: string | undefined): string[] =>
  (list ?? '')
    .split(',')
    .map((item) => item.trim())
    .filter((item) => item !== '');
