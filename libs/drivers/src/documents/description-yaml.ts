/** Words and paths that YAML 1.1 and 1.2 both read as text without quotes. */
const PLAIN = /^[A-Za-z_/][\w./-]*$/;
/** Texts that YAML 1.1 reads as something else. */
const RESERVED = /^(?:y|n|yes|no|on|off|true|false|null)$/i;
/** Lines that a literal block keeps as they are: printable, and without a space at the first line's start. */
// oxlint-disable-next-line no-control-regex -- control characters are what it must not contain
const LITERAL = /^(?!\s)[^\u0000-\u0008\u000b-\u001f\u007f-\u009f\u2028\u2029\ufeff\ud800-\udfff\ufffe\uffff]*(?<!\n)\n?$/u;

/**
 * YAML of a description that programs write for programs: `backup.yaml` and a backup's index.
 *
 * An instance with hundreds of snapshots has a description of megabytes, written again for each new one. This writer takes less
 * than half the time of js-yaml, because it supports only maps, lists of maps or strings, strings, numbers, booleans and null.
 * Undefined entries are omitted.
 */
export function descriptionYaml(value: object): string {
  const lines: string[] = [];
  putMap(lines, value, '', '');
  return `${lines.join('\n')}\n`;
}

/** @param first What stands before the first entry instead of the indentation: a list's dash. */
function putMap(lines: string[], map: object, indent: string, first: string): void {
  let start = first === '' ? indent : first;
  for (const [key, value] of Object.entries(map)) {
    if (value === undefined) continue;
    putValue(lines, `${start}${scalar(key)}:`, value, indent);
    start = indent;
  }
}

function putValue(lines: string[], head: string, value: unknown, indent: string): void {
  if (isList(value)) {
    if (value.length === 0) return void lines.push(`${head} []`);
    lines.push(head);
    for (const item of value) putItem(lines, item, indent);
  } else if (isMap(value)) {
    if (isEmpty(value)) return void lines.push(`${head} {}`);
    lines.push(head);
    putMap(lines, value, `${indent}  `, '');
  } else if (typeof value === 'string' && value.includes('\n') && LITERAL.test(value)) {
    lines.push(`${head} ${value.endsWith('\n') ? '|' : '|-'}`);
    for (const line of value.replace(/\n$/, '').split('\n')) lines.push(line === '' ? '' : `${indent}  ${line}`);
  } else lines.push(`${head} ${scalar(value)}`);
}

function putItem(lines: string[], item: unknown, indent: string): void {
  if (isMap(item) && !isEmpty(item)) putMap(lines, item, `${indent}  `, `${indent}- `);
  else if (isList(item) && item.length > 0) throw new TypeError('descriptions have no lists of lists');
  else lines.push(`${indent}- ${isList(item) ? '[]' : isMap(item) ? '{}' : scalar(item)}`);
}

/** JSON's quoted texts are YAML's as well. */
function scalar(value: unknown): string {
  if (typeof value === 'number' || typeof value === 'boolean' || value === null) return String(value);
  if (typeof value !== 'string') throw new TypeError(`descriptions have no ${typeof value}`);
  return PLAIN.test(value) && !RESERVED.test(value) ? value : quoted(value);
}

/** YAML calls some characters unprintable that JSON leaves as they are. */
const quoted = (text: string): string =>
  JSON.stringify(text).replace(
    /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g,
    (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

const isList = (value: unknown): value is readonly unknown[] => Array.isArray(value);
const isMap = (value: unknown): value is object => typeof value === 'object' && value !== null && !isList(value);
const isEmpty = (map: object): boolean => Object.values(map).every((value) => value === undefined);
