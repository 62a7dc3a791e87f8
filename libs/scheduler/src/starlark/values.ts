import { ScriptError } from './script-error.js';

/** What a function of the daemon is asked by a scriptlet: the evaluation stands still until the answer is there. */
export interface HostCall {
  readonly name: string;
  readonly args: readonly Value[];
  readonly named: ReadonlyMap<string, Value>;
}

/** An evaluation on its way. It does no I/O: what it needs from outside it yields as a {@link HostCall}. */
export type Evaluation<T> = Generator<HostCall, T, Value>;

/** Whole numbers are `bigint`, others `number`. */
export type Value = null | boolean | bigint | number | string | Bytes | List | Tuple | Dict | ValueSet | Fields | Callable;

export class Bytes {
  /** @param latin1 One character for each byte. */
  constructor(readonly latin1: string) {}

  static of(bytes: Iterable<number>): Bytes {
    return new Bytes(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
  }

  /** In UTF-8. */
  static ofText(text: string): Bytes {
    const escaped = encodeURIComponent(text.replace(/\p{Surrogate}/gu, '\ufffd'));
    return new Bytes(escaped.replace(/%(..)/g, (_all, hex: string) => String.fromCharCode(Number.parseInt(hex, 16))));
  }
}

export class List {
  constructor(readonly items: Value[]) {}
}

export class Tuple {
  constructor(readonly items: readonly Value[]) {}
}

/** In the order of insertion. */
export class Dict {
  private readonly entries = new Map<string, readonly [key: Value, value: Value]>();

  static of(entries: Iterable<readonly [Value, Value]>): Dict {
    const dict = new Dict();
    for (const [key, value] of entries) dict.set(key, value);
    return dict;
  }

  get(key: Value): Value | undefined {
    return this.entries.get(hashOf(key))?.[1];
  }
  set(key: Value, value: Value): void {
    this.entries.set(hashOf(key), [key, value]);
  }
  delete(key: Value): void {
    this.entries.delete(hashOf(key));
  }
  clear(): void {
    this.entries.clear();
  }
  pairs(): (readonly [Value, Value])[] {
    return [...this.entries.values()];
  }
  get size(): number {
    return this.entries.size;
  }
}

/** In the order of insertion. */
export class ValueSet {
  private readonly entries = new Map<string, Value>();

  constructor(items: readonly Value[]) {
    this.add(items);
  }

  has(item: Value): boolean {
    return this.entries.has(hashOf(item));
  }
  add(items: readonly Value[]): void {
    for (const item of items) this.entries.set(hashOf(item), item);
  }
  delete(item: Value): void {
    this.entries.delete(hashOf(item));
  }
  clear(): void {
    this.entries.clear();
  }
  get items(): Value[] {
    return [...this.entries.values()];
  }
  get size(): number {
    return this.entries.size;
  }
}

/** An object of the API: its fields are attributes. */
export class Fields {
  constructor(readonly fields: ReadonlyMap<string, Value>) {}
}

export class Callable {
  constructor(
    readonly name: string,
    /** Undefined: one of the language's or the daemon's own. */
    readonly parameters: readonly string[] | undefined,
    readonly call: (args: readonly Value[], named: ReadonlyMap<string, Value>) => Evaluation<Value>,
  ) {}
}

export function typeOf(value: Value): string {
  if (value === null) return 'NoneType';
  if (value instanceof Bytes) return 'bytes';
  if (value instanceof List) return 'list';
  if (value instanceof Tuple) return 'tuple';
  if (value instanceof Dict) return 'dict';
  if (value instanceof ValueSet) return 'set';
  if (value instanceof Fields) return 'object';
  if (value instanceof Callable) return value.parameters === undefined ? 'builtin_function_or_method' : 'function';
  return { boolean: 'bool', bigint: 'int', number: 'float', string: 'string' }[typeof value as 'boolean' | 'bigint' | 'number' | 'string'];
}

export function isTrue(value: Value): boolean {
  if (value instanceof List || value instanceof Tuple) return value.items.length > 0;
  if (value instanceof Dict || value instanceof ValueSet) return value.size > 0;
  return Boolean(value instanceof Bytes ? value.latin1 : value);
}

/** As `repr` writes it. */
export function quoted(value: Value): string {
  if (value === null) return 'None';
  if (typeof value === 'boolean') return value ? 'True' : 'False';
  if (typeof value === 'bigint') return `${value}`;
  if (typeof value === 'number') return Number.isInteger(value) ? value.toFixed(1) : `${value}`;
  if (typeof value === 'string') return JSON.stringify(value);
  if (value instanceof Bytes) return `b"${value.latin1.replace(/[^ -~]|["\\]/g, escapedByte)}"`;
  if (value instanceof List) return `[${value.items.map(quoted).join(', ')}]`;
  if (value instanceof ValueSet) return `set([${value.items.map(quoted).join(', ')}])`;
  if (value instanceof Tuple) return `(${value.items.map(quoted).join(', ')}${value.items.length === 1 ? ',' : ''})`;
  if (value instanceof Dict)
    return `{${value
      .pairs()
      .map(([key, one]) => `${quoted(key)}: ${quoted(one)}`)
      .join(', ')}}`;
  if (value instanceof Fields) return `{${[...value.fields].map(([key, one]) => `${JSON.stringify(key)}: ${quoted(one)}`).join(', ')}}`;
  return `<${value.parameters === undefined ? 'built-in function' : 'function'} ${value.name}>`;
}

const escapedByte = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;

export const textOf = (value: Value): string => (typeof value === 'string' ? value : quoted(value));

/** @throws ScriptError for what cannot be a key. */
function hashOf(value: Value): string {
  if (value instanceof Tuple) return `(${value.items.map(hashOf).join()})`;
  if (value instanceof List || value instanceof Dict || value instanceof ValueSet || value instanceof Fields)
    throw new ScriptError(`unhashable type: ${typeOf(value)}`);
  // 1 and 1.0 are one key.
  return typeof value === 'number' && Number.isInteger(value) ? `${value}` : quoted(value);
}

export function isEqual(a: Value, b: Value): boolean {
  if (isNumber(a) && isNumber(b)) return a >= b && a <= b;
  if (a instanceof Bytes && b instanceof Bytes) return a.latin1 === b.latin1;
  if (a instanceof List && b instanceof List) return areEqual(a.items, b.items);
  if (a instanceof Tuple && b instanceof Tuple) return areEqual(a.items, b.items);
  if (a instanceof ValueSet && b instanceof ValueSet) return a.size === b.size && a.items.every((item) => b.has(item));
  if (a instanceof Dict && b instanceof Dict)
    return a.size === b.size && a.pairs().every(([key, value]) => isEqual(value, b.get(key) ?? null) && b.get(key) !== undefined);
  return a === b;
}

const areEqual = (a: readonly Value[], b: readonly Value[]): boolean =>
  a.length === b.length && a.every((value, index) => isEqual(value, b[index] ?? null));

export const isNumber = (value: Value): value is bigint | number => typeof value === 'bigint' || typeof value === 'number';

/** Below zero: `a` comes first. @throws ScriptError for values that have no order. */
export function compare(a: Value, b: Value): number {
  if ((isNumber(a) && isNumber(b)) || (typeof a === 'string' && typeof b === 'string')) return a < b ? -1 : a > b ? 1 : 0;
  if (typeof a === 'boolean' && typeof b === 'boolean') return Number(a) - Number(b);
  if ((a instanceof List && b instanceof List) || (a instanceof Tuple && b instanceof Tuple)) {
    for (const [index, value] of a.items.entries()) {
      const other = b.items[index];
      if (other === undefined) return 1;
      if (!isEqual(value, other)) return compare(value, other);
    }
    return a.items.length - b.items.length;
  }
  throw new ScriptError(`${typeOf(a)} < ${typeOf(b)} not implemented`);
}

/** What a loop goes over. @throws ScriptError */
export function itemsOf(value: Value | undefined): readonly Value[] {
  if (value instanceof List || value instanceof Tuple || value instanceof ValueSet) return [...value.items];
  if (value instanceof Dict) return value.pairs().map(([key]) => key);
  throw new ScriptError(`${typeOf(value ?? null)} value is not iterable`);
}

/** Data as scriptlets see it: objects of the API have attributes. @param isMap What to show as a dictionary, by its path. */
export function fromData(data: unknown, isMap: (path: readonly string[]) => boolean, path: readonly string[] = []): Value {
  if (data === null || data === undefined) return null;
  if (typeof data === 'number') return Number.isSafeInteger(data) ? BigInt(data) : data;
  if (typeof data === 'string' || typeof data === 'boolean' || typeof data === 'bigint') return data;
  if (data instanceof Uint8Array) return Bytes.of(data);
  if (Array.isArray(data)) return new List(data.map((item) => fromData(item, isMap, path)));
  const entries = Object.entries(data).map(([key, value]) => [key, fromData(value, isMap, [...path, key])] as const);
  return isMap(path) ? Dict.of(entries) : new Fields(new Map(entries));
}

/** The other way round. @throws ScriptError for what is no data */
export function toData(value: Value): unknown {
  if (typeof value === 'bigint') return Number(value);
  if (value instanceof Bytes) return Array.from(value.latin1, (byte) => byte.charCodeAt(0));
  if (value instanceof List || value instanceof Tuple || value instanceof ValueSet) return value.items.map(toData);
  if (value instanceof Dict) return Object.fromEntries(value.pairs().map(([key, one]) => [textOf(key), toData(one)]));
  if (value instanceof Fields) return Object.fromEntries([...value.fields].map(([key, one]) => [key, toData(one)]));
  if (value instanceof Callable) throw new ScriptError(`${typeOf(value)} is no data`);
  return value;
}
