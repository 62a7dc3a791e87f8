/**
 * The `filter` query of collections: `name eq c1 and status ne Running or not config.image.os eq Debian`.
 *
 * Invariants, all of them the contract's:
 * 1. Clauses are joined left to right; `and` binds no stronger than `or`.
 * 2. Only `eq` and `ne` exist. On text they match a regular expression without regard to case, anchored at both ends unless it
 *    contains `^` or `$` itself; an expression RE2 refuses is compared as plain text. A value with commas is also a list of plain texts.
 * 3. A value in double quotes may contain spaces, and must contain one: a closing quote counts only at the end of a later word.
 * 4. A field that is missing or of a kind that cannot be compared is an error, but an absent key of a text map is an empty text.
 *    The namespace of such a key may be abbreviated.
 */

import { Fault, invalid } from '@incus/base/fault.js';

import { quote } from '../values/go-text.js';
import { compileRegex, type StepMeter } from './linear-regex.js';
import { keyMeantBy } from './short-keys.js';

/**
 * Reads a filter once, for use on many objects in the shape they have on the wire.
 *
 * @throws Fault `invalid` when the filter cannot be read. The returned function throws Fault `internal` when a clause does not fit
 * the object: a 500 with that text is what clients of 6.0 get.
 */
export function compileFilter(filter: string): (object: unknown) => boolean {
  let stepsLeft = STEPS_MAX;
  const meter: StepMeter = (steps) => {
    stepsLeft -= steps;
    if (stepsLeft < 0) throw invalidFilter('it takes too many steps to evaluate. Use fewer or simpler expressions');
  };
  const clauses = parseFilter(filter).map((clause) => ({ ...clause, matchesText: textMatcher(clause.value, meter) }));
  return (object) => {
    meter(clauses.length * STEPS_PER_CLAUSE + (filter.length >> 4) - STEPS_PER_OBJECT);
    return clauses.reduce((matched, clause) => {
      const isMatch = matchClause(clause, object) !== clause.isNegated;
      return clause.join === 'and' ? matched && isMatch : matched || isMatch;
    }, true);
  };
}

/** The work that one request may cause. Each object adds to it, so that ordinary filters work on lists of any length. */
const STEPS_MAX = 1_000_000;
const STEPS_PER_OBJECT = 1_000;
const STEPS_PER_CLAUSE = 10;
/** A longer value is compared as plain text, as is any expression that is too large. */
const EXPRESSION_LENGTH_MAX = 32 * 1024;

export interface FilterClause {
  /** How it joins what came before; the first one joins `true` by `and`. */
  readonly join: 'and' | 'or';
  readonly isNegated: boolean;
  readonly field: string;
  readonly operator: string;
  readonly value: string;
}

/** @throws Fault `invalid`. */
export function parseFilter(filter: string): readonly FilterClause[] {
  const words = filter.split(SPACE).filter((word) => word !== '');
  const clauses: FilterClause[] = [];
  let at = 0;
  let join: FilterClause['join'] = 'and';
  while (at < words.length) {
    const isNegated = words[at]?.toLowerCase() === 'not';
    if (isNegated) at++;
    const field = wordAt(words, at, 'incomplete not clause');
    const operator = wordAt(words, at + 1, 'clause has no operator');
    const first = wordAt(words, at + 2, 'clause has no value');
    const { value, next } = first.startsWith('"') ? quotedValue(words, at + 2) : { value: first, next: at + 3 };
    clauses.push({ join, isNegated, field, operator, value });
    at = next;
    const joiner = words[at];
    if (joiner === undefined) break;
    if (joiner !== 'and' && joiner !== 'or') throw invalidFilter('invalid clause composition');
    join = joiner;
    at++;
    if (at === words.length) throw invalidFilter('unterminated compound clause');
  }
  return clauses;
}

/** White space as the contract splits at. */
const SPACE = /[\s\u0085]+/u;

const invalidFilter = (reason: string): Fault => invalid(`Invalid filter: ${reason}`);

function wordAt(words: readonly string[], at: number, complaint: string): string {
  const word = words[at];
  if (word === undefined) throw invalidFilter(complaint);
  return word;
}

function quotedValue(words: readonly string[], start: number): { readonly value: string; readonly next: number } {
  let end = start + 1;
  while (words[end]?.endsWith('"') === false) end++;
  if (end >= words.length) throw invalidFilter('unterminated quote');
  return {
    value: words
      .slice(start, end + 1)
      .join(' ')
      .slice(1, -1),
    next: end + 1,
  };
}

type CompiledClause = FilterClause & { readonly matchesText: (text: string) => boolean };

function textMatcher(value: string, meter: StepMeter): (text: string) => boolean {
  const source = /[\^$]/.test(value) ? value : `^${value}$`;
  const isShort = source.length <= EXPRESSION_LENGTH_MAX;
  if (isShort) meter(STEPS_PER_CLAUSE * (source.length + 1));
  const regex = isShort ? compileRegex(source, { ignoreCase: true, meter }) : undefined;
  const lower = value.toLowerCase();
  const literals = new Set([...(regex === undefined ? [lower] : []), ...(lower.includes(',') ? [lower, ...lower.split(',')] : [])]);
  // No character has a shorter lower case, so a longer text is not converted.
  return (text) => (literals.size > 0 && text.length <= lower.length && literals.has(text.toLowerCase())) || regex?.test(text) === true;
}

function matchClause(clause: CompiledClause, object: unknown): boolean {
  const value = valueOf(object, clause.field);
  const isEqual = equals(clause, value);
  if (clause.operator === 'eq') return isEqual;
  if (clause.operator === 'ne') return !isEqual;
  throw mismatch('Unsupported operation');
}

/** Fields whose kind in the contract's structs JSON does not show. */
const TIME_FIELDS: ReadonlySet<string> = new Set([
  'created_at',
  'expires_at',
  'last_used_at',
  'uploaded_at',
  'started_at',
  'first_seen_at',
  'last_seen_at',
]);
const TEXT_LISTS: ReadonlySet<string> = new Set(['groups', 'locations', 'members', 'profiles', 'projects', 'roles', 'used_by']);
/** Integers of a named or narrow type, which the contract's comparison never finds equal or refuses. */
const UNCOMPARABLE: ReadonlySet<string> = new Set(['status_code']);
const NEVER_EQUAL: ReadonlySet<string> = new Set(['count']);

function equals(clause: CompiledClause, value: unknown): boolean {
  const field = clause.field;
  if (TIME_FIELDS.has(field)) throw kindMismatch('struct', field);
  switch (typeof value) {
    case 'string':
      return clause.matchesText(value);
    case 'boolean':
      return parseBool(clause.value) === value;
    case 'number':
      return equalsNumber(clause, value);
    default:
  }
  if (Array.isArray(value)) return equalsList(clause, value);
  // Lists and maps that were never set are null on the wire.
  if (value === null && TEXT_LISTS.has(field)) return equalsList(clause, []);
  throw kindMismatch(value === undefined ? 'invalid' : 'map', field);
}

function equalsNumber(clause: CompiledClause, value: number): boolean {
  if (!/^[+-]?[0-9]+$/.test(clause.value)) {
    throw mismatch(`Failed to parse value: strconv.ParseInt: parsing ${quote(clause.value)}: invalid syntax`);
  }
  if (UNCOMPARABLE.has(clause.field)) throw mismatch(`Unsupported filter type "int" for field ${quote(clause.field)}`);
  return !NEVER_EQUAL.has(clause.field) && BigInt(clause.value.replace(/^\+/, '')) === BigInt(Math.trunc(value));
}

function equalsList(clause: CompiledClause, list: readonly unknown[]): boolean {
  if (list.some((item) => typeof item !== 'string')) throw mismatch(`Invalid slice type "struct" for field ${quote(clause.field)}`);
  const wanted = parseTextList(clause.value);
  return wanted.length === list.length && wanted.every((item, index) => item === list[index]);
}

function parseTextList(text: string): readonly string[] {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    throw mismatch(`Failed to parse value: ${jsonComplaint(text)}`);
  }
  if (parsed === null) return [];
  if (!Array.isArray(parsed))
    throw mismatch(`Failed to parse value: json: cannot unmarshal ${jsonKind(parsed)} into Go value of type []string`);
  const odd: unknown = parsed.find((item) => typeof item !== 'string' && item !== null);
  if (odd !== undefined) throw mismatch(`Failed to parse value: json: cannot unmarshal ${jsonKind(odd)} into Go value of type string`);
  return parsed.map((item) => (item === null ? '' : String(item)));
}

function jsonKind(value: unknown): string {
  if (Array.isArray(value)) return 'array';
  return typeof value === 'boolean' ? 'bool' : typeof value;
}

const jsonComplaint = (text: string): string => {
  const first = Array.from(text.trim())[0];
  return first === undefined ? 'unexpected end of JSON input' : `invalid character '${first}' looking for beginning of value`;
};

function parseBool(text: string): boolean {
  if (['1', 't', 'T', 'TRUE', 'true', 'True'].includes(text)) return true;
  if (['0', 'f', 'F', 'FALSE', 'false', 'False'].includes(text)) return false;
  throw mismatch(`Failed to parse value: strconv.ParseBool: parsing ${quote(text)}: invalid syntax`);
}

/**
 * Looks a field up by its dotted path. The keys of a map of texts contain dots themselves, so there the whole rest is the key.
 *
 * @returns Undefined when there is no such field.
 */
export function valueOf(object: unknown, field: string): unknown {
  if (!isObject(object)) return undefined;
  const [key = '', ...rest] = field.split('.');
  if (!Object.hasOwn(object, key)) return undefined;
  const value = object[key];
  if (rest.length === 0) return value;
  if (TEXT_MAPS.has(key)) return textOf(value, rest.join('.'));
  if (DEVICE_MAPS.has(key)) {
    const [device = '', ...option] = rest;
    if (!isObject(value) || !Object.hasOwn(value, device)) return undefined;
    // `devices.root` itself is a map, which cannot be compared; its rest is empty, and the empty key of a map of texts is empty.
    return textOf(value[device], option.join('.'));
  }
  return valueOf(value, rest.join('.'));
}

/** Fields that are maps of text, and maps of such maps: an empty one looks the same in JSON, but is looked up differently. */
const TEXT_MAPS: ReadonlySet<string> = new Set(['config', 'expanded_config', 'properties', 'kernel_features', 'lxc_features']);
const DEVICE_MAPS: ReadonlySet<string> = new Set(['devices', 'expanded_devices']);

function textOf(map: unknown, given: string): string {
  if (!isObject(map)) return '';
  const key = keyMeantBy(given, map);
  return key === undefined ? '' : String(map[key]);
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null && !Array.isArray(value);

const mismatch = (message: string): Fault => new Fault('internal', message);
const kindMismatch = (kind: string, field: string): Fault => mismatch(`Invalid type ${quote(kind)} for field ${quote(field)}`);
