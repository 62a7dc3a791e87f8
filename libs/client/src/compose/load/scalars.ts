/** Compose reads a value without quotes by the rules of Go's YAML parser. */
import type { YamlValue } from '../yaml-value.js';

const INTEGER = /^([-+]?)(0x[\da-f]+|0o?[0-7]+|0b[01]+|0|[1-9]\d*)$/i;
const FLOAT = /^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i;

function integerOf(text: string): bigint | undefined {
  const [, sign, digits] = INTEGER.exec(text) ?? [];
  if (digits === undefined) return undefined;
  const size = BigInt(digits.replace(/^0(?=\d)/, '0o'));
  return size >= 2n ** 64n ? undefined : sign === '-' ? -size : size;
}

/** As Go prints it. */
function floatText(number: number): string {
  const [digits, exponent = 0] = number.toExponential().split('e').map(Number);
  if (exponent >= -4 && exponent < 21) return String(number);
  return `${digits}e${exponent < 0 ? '-' : '+'}${String(Math.abs(exponent)).padStart(2, '0')}`;
}

/** The text that Compose makes of it: `True` is `true`, `1.10` is `1.1`, and `010` is `8`. */
export function typedText(value: YamlValue): string {
  const text = value.text();
  if (!value.isPlain) return text;
  if (/^(True|TRUE|False|FALSE)$/.test(text)) return text.toLowerCase();
  if (!/^[-+.\d]/.test(text)) return text;
  const digits = text.replaceAll('_', '');
  return integerOf(digits)?.toString() ?? (FLOAT.test(digits) && Number.isFinite(Number(digits)) ? floatText(Number(digits)) : text);
}

/** A password or a version must not change unnoticed, and Compose would not give the text as it is written. @throws Error */
export function exactText(value: YamlValue): string {
  const text = value.text();
  const typed = typedText(value);
  return typed === text ? text : value.fail(`YAML reads ${text} as ${typed}. Quote the value that you mean: "${text}" or "${typed}"`);
}

/** Permission bits: a number of YAML, or octal digits in quotes. */
export function modeOf(value: YamlValue): number {
  const text = value.text();
  const mode = value.isPlain
    ? Number(integerOf(text))
    : /^(0o)?[0-7]+$/.test(text)
      ? Number.parseInt(text.replace('o', ''), 8)
      : Number.NaN;
  return mode >= 0 && mode <= 0o7777 ? mode : value.fail('expected a mode such as 0440');
}
