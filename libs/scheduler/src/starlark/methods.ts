import { ScriptError } from './script-error.js';
import { SET_METHODS } from './sets.js';
import { Callable, Dict, isEqual, itemsOf, List, textOf, Tuple, typeOf, type Value, ValueSet } from './values.js';

type Method<T> = (self: T, args: readonly Value[], named: ReadonlyMap<string, Value>) => Value;

const text = (value: Value | undefined): string => {
  if (typeof value !== 'string') throw new ScriptError(`got ${typeOf(value ?? null)}, want string`);
  return value;
};
const textsOf = (value: Value | undefined): string[] => (value instanceof Tuple ? value.items.map(text) : [text(value)]);
/** What changes something in place has no value. */
const none = (_done: unknown): null => null;
const words = (parts: readonly string[]): List => new List([...parts]);
const found = (at: number): Value => BigInt(at);
const foundOrFail = (at: number): Value => {
  if (at < 0) throw new ScriptError('substring not found');
  return BigInt(at);
};
const trimmed = (self: string, characters: Value | undefined, ends: 'both' | 'left' | 'right'): string => {
  const isOut = (character: string | undefined): boolean =>
    character !== undefined &&
    (characters === undefined || characters === null ? /\s/.test(character) : text(characters).includes(character));
  let [from, to] = [0, self.length];
  while (ends !== 'right' && from < to && isOut(self[from])) from += 1;
  while (ends !== 'left' && to > from && isOut(self[to - 1])) to -= 1;
  return self.slice(from, to);
};

const STRINGS: Readonly<Record<string, Method<string>>> = {
  capitalize: (self) => self.slice(0, 1).toUpperCase() + self.slice(1).toLowerCase(),
  count: (self, [part]) => BigInt(self.split(text(part)).length - 1),
  elems: (self) => words(Array.from(self)),
  endswith: (self, [ends]) => textsOf(ends).some((end) => self.endsWith(end)),
  find: (self, [part]) => found(self.indexOf(text(part))),
  format: (self, args, named) => formatted(self, args, named),
  index: (self, [part]) => foundOrFail(self.indexOf(text(part))),
  isalnum: (self) => /^[\p{L}\p{N}]+$/u.test(self),
  isalpha: (self) => /^\p{L}+$/u.test(self),
  isdigit: (self) => /^\d+$/.test(self),
  islower: (self) => self === self.toLowerCase() && self !== self.toUpperCase(),
  isspace: (self) => /^\s+$/.test(self),
  isupper: (self) => self === self.toUpperCase() && self !== self.toLowerCase(),
  join: (self, [parts]) => itemsOf(parts).map(text).join(self),
  lower: (self) => self.toLowerCase(),
  lstrip: (self, [characters]) => trimmed(self, characters, 'left'),
  partition: (self, [separator]) => parted(self, self.indexOf(text(separator)), text(separator), false),
  removeprefix: (self, [prefix]) => (self.startsWith(text(prefix)) ? self.slice(text(prefix).length) : self),
  removesuffix: (self, [suffix]) => (self.endsWith(text(suffix)) ? self.slice(0, self.length - text(suffix).length) : self),
  replace: (self, [from, to, count]) =>
    count === undefined ? self.replaceAll(text(from), () => text(to)) : replaced(self, text(from), text(to), Number(count)),
  rfind: (self, [part]) => found(self.lastIndexOf(text(part))),
  rindex: (self, [part]) => foundOrFail(self.lastIndexOf(text(part))),
  rpartition: (self, [separator]) => parted(self, self.lastIndexOf(text(separator)), text(separator), true),
  rstrip: (self, [characters]) => trimmed(self, characters, 'right'),
  split: (self, [separator, count]) => split(self, separator ?? null, count),
  splitlines: (self) => words(self.replace(/\n$/, '').split('\n')),
  startswith: (self, [starts]) => textsOf(starts).some((start) => self.startsWith(start)),
  strip: (self, [characters]) => trimmed(self, characters, 'both'),
  title: (self) => self.replaceAll(/\p{L}+/gu, (word) => word.slice(0, 1).toUpperCase() + word.slice(1).toLowerCase()),
  upper: (self) => self.toUpperCase(),
};

const LISTS: Readonly<Record<string, Method<List>>> = {
  append: ({ items }, [value]) => none(items.push(value ?? null)),
  clear: ({ items }) => none(items.splice(0)),
  extend: ({ items }, [values]) => none(items.push(...itemsOf(values))),
  index: ({ items }, [value]) => BigInt(positionOf(items, value)),
  insert: ({ items }, [at, value]) => none(items.splice(Number(at), 0, value ?? null)),
  pop: ({ items }, [at]) => {
    const position = at === undefined ? items.length - 1 : Number(at) + (Number(at) < 0 ? items.length : 0);
    const [taken] = position < 0 ? [] : items.splice(position, 1);
    if (taken === undefined) throw new ScriptError('pop: index out of range');
    return taken;
  },
  remove: ({ items }, [value]) => none(items.splice(positionOf(items, value), 1)),
};

const DICTS: Readonly<Record<string, Method<Dict>>> = {
  clear: (self) => none(self.clear()),
  get: (self, [key, fallback]) => self.get(key ?? null) ?? fallback ?? null,
  items: (self) => new List(self.pairs().map((pair) => new Tuple(pair))),
  keys: (self) => new List(self.pairs().map(([key]) => key)),
  pop: (self, [key, fallback]) => {
    const value = self.get(key ?? null) ?? fallback;
    if (value === undefined) throw new ScriptError('pop: missing key');
    self.delete(key ?? null);
    return value;
  },
  setdefault: (self, [key, fallback]) => {
    const value = self.get(key ?? null) ?? fallback ?? null;
    self.set(key ?? null, value);
    return value;
  },
  update: (self, [other], named) => {
    const pairs = other instanceof Dict ? other.pairs() : other === undefined ? [] : itemsOf(other).map((pair) => itemsOf(pair));
    for (const [key = null, value = null] of [...pairs, ...named]) self.set(key, value);
    return null;
  },
  values: (self) => new List(self.pairs().map(([, value]) => value)),
};

/** Undefined: there is none of that name. */
export function methodOf(self: Value, name: string): Callable | undefined {
  if (typeof self === 'string') return bound(STRINGS, self, name);
  if (self instanceof List) return bound(LISTS, self, name);
  if (self instanceof ValueSet) return bound(SET_METHODS, self, name);
  return self instanceof Dict ? bound(DICTS, self, name) : undefined;
}

function bound<T>(methods: Readonly<Record<string, Method<T>>>, self: T, name: string): Callable | undefined {
  const method = Object.hasOwn(methods, name) ? methods[name] : undefined;
  if (method === undefined) return undefined;
  // eslint-disable-next-line require-yield -- Callables may ask the daemon; these have no need to.
  return new Callable(name, undefined, function* (args, named) {
    return method(self, args, named);
  });
}

function positionOf(items: readonly Value[], value: Value | undefined): number {
  const at = items.findIndex((item) => isEqual(item, value ?? null));
  if (at < 0) throw new ScriptError('value not in list');
  return at;
}

function parted(self: string, at: number, separator: string, isLast: boolean): Tuple {
  if (at < 0) return new Tuple(isLast ? ['', '', self] : [self, '', '']);
  return new Tuple([self.slice(0, at), separator, self.slice(at + separator.length)]);
}

function split(self: string, separator: Value, count: Value | undefined): List {
  const parts =
    separator === null
      ? self
          .trim()
          .split(/\s+/)
          .filter((part) => part !== '')
      : self.split(text(separator));
  const most = count === undefined ? parts.length : Number(count);
  if (most < 0 || parts.length <= most + 1) return words(parts);
  return words([...parts.slice(0, most), parts.slice(most).join(separator === null ? ' ' : text(separator))]);
}

function replaced(self: string, from: string, to: string, count: number): string {
  const parts = self.split(from);
  return parts.map((part, index) => (index === 0 ? part : `${index <= count ? to : from}${part}`)).join('');
}

function formatted(self: string, args: readonly Value[], named: ReadonlyMap<string, Value>): string {
  let next = 0;
  return self.replaceAll(/\{\{|\}\}|\{(\w*)\}/g, (all, name: string | undefined) => {
    if (all === '{{' || all === '}}') return all.slice(0, 1);
    const value = name === undefined || name === '' ? args[next++] : /^\d+$/.test(name) ? args[Number(name)] : named.get(name);
    if (value === undefined) throw new ScriptError(`format: no value for ${all}`);
    return textOf(value);
  });
}
