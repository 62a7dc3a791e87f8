import { compileRegex } from '@incus/api/filter/linear-regex.js';
import { keyMeantBy } from '@incus/api/filter/short-keys.js';
import type { ClientConfig } from '../../config/client-config.js';
import { fieldsOf } from '../../output/conform.js';
import type { ShapeName } from '../../output/shapes.js';

export const FILTER_HELP = `An entry is shown when all filters match. A filter is the start of a name, a regular
expression for all of it, or <key>=<value> for a property or a configuration key.
A value may be a regular expression, or a list with commas.`;

/** Whether an argument begins with a remote. The value of a filter may have a colon too. */
export const namesRemote = (argument = ''): boolean => /^[^=]*:/.test(argument);

/** Reads `[<remote>:] [<filter>...]`. The first filter may follow the colon directly. */
export function remoteAndFilters(config: ClientConfig, args: readonly string[]): { remote: string; filters: string[] } {
  const [first = '', ...others] = args;
  if (!namesRemote(first)) return { remote: config.defaultRemote, filters: [...args] };
  const { remote, name } = config.parseRemote(first);
  return { remote, filters: name === '' ? others : [name, ...others] };
}

/** @returns Undefined for a filter by name. */
export function keyAndValue(filter: string): readonly [key: string, value: string] | undefined {
  const at = filter.indexOf('=');
  return at < 0 ? undefined : [filter.slice(0, at), filter.slice(at + 1)];
}

/** Matches the text itself, an item of a list with commas, or an expression in Go's syntax, which is anchored unless it has anchors. */
function textMatcher(wanted: string, ignoreCase: boolean): (text: string) => boolean {
  const regex = compileRegex(/[\^$]/.test(wanted) ? wanted : `^(${wanted})$`, { ignoreCase });
  const folded = (text: string): string => (ignoreCase ? text.toLowerCase() : text);
  const literals = [wanted, ...wanted.split(',').filter((item) => item !== '')].map(folded);
  return (text) => literals.includes(folded(text)) || regex?.test(text) === true;
}

const isObject = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;

/** Follows a dotted path. The keys of a configuration have dots themselves, and their namespace may be abbreviated. */
function valueAt(object: unknown, path: string): unknown {
  if (!isObject(object)) return undefined;
  const [first = '', ...rest] = path.split('.');
  if (rest.length > 0 && Object.hasOwn(object, first) && isObject(object[first])) return valueAt(object[first], rest.join('.'));
  const key = keyMeantBy(path, object);
  return key === undefined ? undefined : object[key];
}

/** Matches the value at a path. An absent value matches only an empty filter, and a list matches if one of its items does. */
export function valueMatcher(wanted: string, { ignoreCase }: { readonly ignoreCase: boolean }): (object: unknown, path: string) => boolean {
  const matchesText = textMatcher(wanted, ignoreCase);
  return (object, path) => {
    const value = valueAt(object, path);
    if (value === undefined || value === null) return wanted === '';
    if (typeof value === 'boolean') return (value ? /^(1|t|true|yes)$/i : /^(0|f|false|no)$/i).test(wanted);
    if (Array.isArray(value))
      return JSON.stringify(value) === wanted || value.some((item) => typeof item === 'string' && matchesText(item));
    return (typeof value === 'string' || typeof value === 'number') && matchesText(String(value));
  };
}

/** The property that a key names, with the path below it. Undefined for a configuration key. */
export function propertyPath(shape: ShapeName, key: string): string | undefined {
  const [first = '', ...rest] = key.split('.');
  const name = first.toLowerCase() === 'state' && rest.length === 0 ? 'status' : first.toLowerCase();
  const field = fieldsOf(shape).find((one) => one.name === name);
  // `size.state` is a configuration key, even of an object that has the property `size`.
  return field === undefined || (rest.length > 0 && !/^\*?([A-Z]|\{\})/.test(field.type)) ? undefined : [name, ...rest].join('.');
}

interface Fields {
  /** The property that a filter without `=` matches. */
  readonly name?: string;
  /** The map in which keys other than properties are looked up. */
  readonly config?: string;
}

/** The test for one filter. Properties are compared without regard to case, names and configuration with it. */
export function filterTest(filter: string, shape: ShapeName, { name = 'name', config = 'config' }: Fields = {}): (item: object) => boolean {
  const [key, value] = keyAndValue(filter) ?? [];
  if (key === undefined || value === undefined) {
    const matches = valueMatcher(filter, { ignoreCase: false });
    return (item) => String(valueAt(item, name)).startsWith(filter) || matches(item, name);
  }
  const property = propertyPath(shape, key);
  const matches = valueMatcher(value, { ignoreCase: property !== undefined });
  return (item) => matches(item, property ?? `${config}.${key}`);
}

/** The items that match all filters. The client decides, so that a filter means the same on every server. */
export function filtered<T extends object>(items: readonly T[] | null, filters: readonly string[], shape: ShapeName, fields?: Fields): T[] {
  const tests = filters.map((filter) => filterTest(filter, shape, fields));
  return (items ?? []).filter((item) => tests.every((test) => test(item)));
}
