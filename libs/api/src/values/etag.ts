/**
 * Canonical text behind an ETag: JSON as the contract's reference implementation encodes it, one line break at the end. The caller
 * hashes it with SHA-256.
 *
 * Objects keep the order of their keys, since they stand for structs; wrap maps in `sorted`.
 */

/** @param value What the contract hashes for this kind of object; lists and objects of JSON values, `undefined` fields left out. */
export const etagText = (value: unknown): string => `${goJson(value)}\n`;

/** A map, whose keys have no order of their own, with its keys sorted. Deep: maps of maps are sorted too. */
export function sorted<T>(map: Readonly<Record<string, T>>): Record<string, T> {
  // Without a prototype so that a key `__proto__` is one like any other.
  const result = Object.create(null) as Record<string, T>;
  for (const key of Object.keys(map).sort(byCodePoint)) {
    const value = map[key] as T;
    result[key] = isMap(value) ? (sorted(value) as T) : value;
  }
  return result;
}

/** JSON with `<`, `>`, `&` and the two Unicode line separators escaped, as Go does unless told otherwise. */
export function goJson(value: unknown): string {
  if (value === null || value === undefined) return 'null';
  if (Array.isArray(value)) return value.every(isWellFormedText) ? goEscaped(JSON.stringify(value)) : `[${value.map(goJson).join(',')}]`;
  switch (typeof value) {
    case 'string':
      return goString(value);
    case 'number':
      return goNumber(value);
    case 'boolean':
    case 'bigint':
      return String(value);
    case 'object':
      return `{${entriesOf(value)
        .map(([key, field]) => `${goString(key)}:${goJson(field)}`)
        .join(',')}}`;
    default:
      throw new TypeError(`no JSON for a ${typeof value}`);
  }
}

/**
 * JavaScript moves keys that look like array indices to the front, whatever order they were added in. Among themselves maps are
 * sorted as text, so such keys are put back where sorting wants them.
 */
function entriesOf(object: object): (readonly [string, unknown])[] {
  const entries = Object.entries(object).filter(([, field]) => field !== undefined);
  if (Object.getPrototypeOf(object) !== null) return entries;
  return entries.sort(([a], [b]) => byCodePoint(a, b));
}

function goString(text: string): string {
  // Half a surrogate pair has no UTF-8; it becomes the replacement character.
  const wellFormed = text.replace(/[\ud800-\udfff]/gu, '\ufffd');
  return goEscaped(JSON.stringify(wellFormed));
}

/** A list of these is encoded in one call, which matters for long ones. */
const isWellFormedText = (value: unknown): boolean => typeof value === 'string' && !/[\ud800-\udfff]/u.test(value);

const goEscaped = (json: string): string => json.replace(/[<>&\u2028\u2029]/g, (found) => GO_ESCAPES[found] ?? found);

/** What Go writes otherwise than JSON.stringify. */
const GO_ESCAPES: Readonly<Record<string, string>> = {
  '<': '\\u003c',
  '>': '\\u003e',
  '&': '\\u0026',
  '\u2028': '\\u2028',
  '\u2029': '\\u2029',
};

/** Whole numbers as they are; fractions as Go prints them: exponents have two digits. */
function goNumber(value: number): string {
  if (Number.isInteger(value) && Math.abs(value) < 1e21) return value === 0 ? '0' : BigInt(value).toString();
  return String(value).replace(/e([+-])(\d)$/, 'e$10$2');
}

const isMap = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null && !Array.isArray(value);

/** Order of the UTF-8 bytes, which is that of code points. */
function byCodePoint(a: string, b: string): number {
  const left = Array.from(a);
  const right = Array.from(b);
  for (const [index, char] of left.entries()) {
    const other = right[index];
    if (other === undefined) return 1;
    if (char !== other) return (char.codePointAt(0) ?? 0) - (other.codePointAt(0) ?? 0);
  }
  return left.length - right.length;
}
