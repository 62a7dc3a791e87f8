import { attributeOf } from './evaluate.js';
import { ScriptError } from './script-error.js';
import {
  Bytes,
  Callable,
  compare,
  Dict,
  type Evaluation,
  Fields,
  isNumber,
  isTrue,
  itemsOf,
  List,
  quoted,
  textOf,
  Tuple,
  typeOf,
  type Value,
  ValueSet,
} from './values.js';

const RANGE_MAX = 1_000_000;

type Simple = (args: readonly Value[], named: ReadonlyMap<string, Value>) => Value;

const SIMPLE: Readonly<Record<string, Simple>> = {
  abs: ([value = null]) => {
    if (!isNumber(value)) throw new ScriptError(`abs: got ${typeOf(value)}, want number`);
    return value < 0 ? -value : value;
  },
  all: ([items]) => itemsOf(items).every(isTrue),
  any: ([items]) => itemsOf(items).some(isTrue),
  bool: ([value = null]) => isTrue(value),
  bytes: ([value = null]) => {
    if (value instanceof Bytes) return value;
    if (typeof value === 'string') return Bytes.ofText(value);
    const items = itemsOf(value);
    if (!items.every((item) => typeof item === 'bigint' && item >= 0n && item < 256n))
      throw new ScriptError('bytes: want numbers from 0 to 255');
    return Bytes.of(items.map(Number));
  },
  dict: ([items], named) => {
    const pairs = items instanceof Dict ? items.pairs() : items === undefined ? [] : itemsOf(items).map((pair) => itemsOf(pair));
    return Dict.of([...pairs, ...named].map(([key = null, value = null]) => [key, value] as const));
  },
  dir: ([value = null]) => new List(value instanceof Fields ? [...value.fields.keys()].sort() : []),
  enumerate: ([items, start = 0n]) =>
    new List(itemsOf(items).map((item, index) => new Tuple([BigInt(index) + BigInt(Number(start)), item]))),
  fail: (args) => {
    throw new ScriptError(`fail: ${args.map(textOf).join(' ')}`);
  },
  float: ([value = 0n]) => {
    const number = typeof value === 'string' ? Number(value) : typeof value === 'boolean' || isNumber(value) ? Number(value) : Number.NaN;
    if (Number.isNaN(number)) throw new ScriptError(`invalid float: ${quoted(value)}`);
    return number;
  },
  getattr: ([object = null, name = null, fallback]) => {
    try {
      return attributeOf(object, String(name));
    } catch (error) {
      if (fallback === undefined || !(error instanceof ScriptError)) throw error;
      return fallback;
    }
  },
  hasattr: ([object = null, name = null]) => {
    try {
      return attributeOf(object, String(name)) !== undefined;
    } catch {
      return false;
    }
  },
  int: ([value = 0n, base]) => integer(value, base === undefined ? 10 : Number(base)),
  len: ([value = null]) => {
    if (typeof value === 'string') return BigInt(value.length);
    if (value instanceof Bytes) return BigInt(value.latin1.length);
    return value instanceof Dict ? BigInt(value.size) : BigInt(itemsOf(value).length);
  },
  list: ([items]) => new List(items === undefined ? [] : [...itemsOf(items)]),
  range: (args) => {
    const [from, to, by] = args.length === 1 ? [0, Number(args[0]), 1] : [Number(args[0]), Number(args[1]), Number(args[2] ?? 1n)];
    if (by === 0) throw new ScriptError('range: step argument must not be zero');
    const length = Math.max(0, Math.ceil((to - from) / by));
    if (!(length <= RANGE_MAX)) throw new ScriptError('range: too long');
    return new List(Array.from({ length }, (_, index) => BigInt(from + index * by)));
  },
  repr: ([value = null]) => quoted(value),
  reversed: ([items]) => new List(itemsOf(items).toReversed()),
  set: ([items]) => new ValueSet(items === undefined ? [] : itemsOf(items)),
  str: ([value = null]) => textOf(value),
  tuple: ([items]) => new Tuple(items === undefined ? [] : itemsOf(items)),
  type: ([value = null]) => typeOf(value),
  zip: (args) => {
    const lists = args.map((items) => itemsOf(items));
    const length = lists.length === 0 ? 0 : Math.min(...lists.map((items) => items.length));
    return new List(Array.from({ length }, (_, index) => new Tuple(lists.map((items) => items[index] ?? null))));
  },
};

function integer(value: Value, base: number): bigint {
  if (typeof value === 'bigint') return value;
  if (typeof value === 'boolean') return value ? 1n : 0n;
  if (typeof value === 'number' && Number.isFinite(value)) return BigInt(Math.trunc(value));
  const digits = typeof value === 'string' ? value.trim() : '';
  const number = base === 10 ? Number(digits) : Number.parseInt(digits, base);
  if (!/^[-+]?\w+$/.test(digits) || !Number.isInteger(number))
    throw new ScriptError(`int: invalid literal with base ${base}: ${quoted(value)}`);
  return base === 10 ? BigInt(digits) : BigInt(number);
}

/** Those that order things, by what a function of the scriptlet says of each. */
function* sorted(items: Value | undefined, named: ReadonlyMap<string, Value>): Evaluation<Value[]> {
  const key = named.get('key') ?? null;
  const keyed: { readonly item: Value; readonly by: Value }[] = [];
  for (const item of itemsOf(items)) keyed.push({ item, by: key instanceof Callable ? yield* key.call([item], new Map()) : item });
  const sign = isTrue(named.get('reverse') ?? false) ? -1 : 1;
  return keyed.sort((a, b) => sign * compare(a.by, b.by)).map(({ item }) => item);
}

const extreme = (name: 'min' | 'max'): Callable =>
  new Callable(name, undefined, function* (args, named) {
    const order = new Map([...named, ['reverse', name === 'max'] as const]);
    const [first] = yield* sorted(args.length === 1 ? args[0] : new List([...args]), order);
    if (first === undefined) throw new ScriptError(`${name}: argument is an empty sequence`);
    return first;
  });

/** Functions that every scriptlet has, by name. */
export const BUILTINS: ReadonlyMap<string, Value> = new Map<string, Value>([
  ...Object.entries(SIMPLE).map(
    ([name, simple]) =>
      [
        name,
        // eslint-disable-next-line require-yield -- Callables may ask the daemon; these have no need to.
        new Callable(name, undefined, function* (args, named) {
          return simple(args, named);
        }),
      ] as const,
  ),
  [
    'sorted',
    new Callable('sorted', undefined, function* (args, named) {
      return new List(yield* sorted(args[0], named));
    }),
  ],
  ['min', extreme('min')],
  ['max', extreme('max')],
]);
