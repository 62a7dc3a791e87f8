import { ScriptError } from './script-error.js';
import { SET_OPERATORS } from './sets.js';
import {
  Bytes,
  compare,
  Dict,
  Fields,
  isEqual,
  isNumber,
  isTrue,
  List,
  quoted,
  textOf,
  Tuple,
  typeOf,
  type Value,
  ValueSet,
} from './values.js';

/** Largest string, list or shift that a scriptlet may make. */
const SIZE_MAX = 1_000_000;

/** All but `and` and `or`, which may leave their right side alone. @throws ScriptError */
export function binary(operator: string, a: Value, b: Value): Value {
  const ofSets = SET_OPERATORS[operator];
  if (ofSets !== undefined && a instanceof ValueSet && b instanceof ValueSet) return ofSets(a, b);
  switch (operator) {
    case '==':
      return isEqual(a, b);
    case '!=':
      return !isEqual(a, b);
    case '<':
      return compare(a, b) < 0;
    case '>':
      return compare(a, b) > 0;
    case '<=':
      return compare(a, b) <= 0;
    case '>=':
      return compare(a, b) >= 0;
    case 'in':
      return contains(b, a);
    case 'not in':
      return !contains(b, a);
    default:
      return arithmetic(operator, a, b);
  }
}

export function unary(operator: string, value: Value): Value {
  if (operator === 'not') return !isTrue(value);
  if (operator === '~' && typeof value === 'bigint') return ~value;
  if (operator !== '~' && isNumber(value)) return operator === '-' ? -value : value;
  throw new ScriptError(`unknown unary op: ${operator}${typeOf(value)}`);
}

function arithmetic(operator: string, a: Value, b: Value): Value {
  if (typeof a === 'bigint' && typeof b === 'bigint' && operator !== '/') return ofIntegers(operator, a, b);
  if (isNumber(a) && isNumber(b)) return ofFloats(operator, Number(a), Number(b));
  if (operator === '+') {
    if (typeof a === 'string' && typeof b === 'string') return limited(a + b);
    if (a instanceof Bytes && b instanceof Bytes) return new Bytes(limited(a.latin1 + b.latin1));
    if (a instanceof List && b instanceof List) return new List(limited([...a.items, ...b.items]));
    if (a instanceof Tuple && b instanceof Tuple) return new Tuple(limited([...a.items, ...b.items]));
  }
  if (operator === '*' && typeof b === 'bigint') return repeated(a, Number(b));
  if (operator === '*' && typeof a === 'bigint') return repeated(b, Number(a));
  if (operator === '%' && typeof a === 'string') return formatted(a, b);
  if (operator === '|' && a instanceof Dict && b instanceof Dict) return Dict.of([...a.pairs(), ...b.pairs()]);
  throw new ScriptError(`unknown binary op: ${typeOf(a)} ${operator} ${typeOf(b)}`);
}

function ofIntegers(operator: string, a: bigint, b: bigint): Value {
  if ((operator === '//' || operator === '%') && b === 0n) throw new ScriptError('division by zero');
  const hasRest = a % (b === 0n ? 1n : b) !== 0n && a < 0n !== b < 0n;
  switch (operator) {
    case '+':
      return a + b;
    case '-':
      return a - b;
    case '*':
      return a * b;
    case '//':
      return a / b - (hasRest ? 1n : 0n);
    case '%':
      return (a % b) + (hasRest ? b : 0n);
    case '&':
      return a & b;
    case '|':
      return a | b;
    case '^':
      return a ^ b;
    default:
      if (b < 0n || b > 512n) throw new ScriptError(`shift count out of range: ${b}`);
      return operator === '<<' ? a << b : a >> b;
  }
}

function ofFloats(operator: string, a: number, b: number): Value {
  if (b === 0 && '//%'.includes(operator)) throw new ScriptError('division by zero');
  switch (operator) {
    case '+':
      return a + b;
    case '-':
      return a - b;
    case '*':
      return a * b;
    case '/':
      return a / b;
    case '//':
      return Math.floor(a / b);
    case '%':
      return a - b * Math.floor(a / b);
    default:
      throw new ScriptError(`unknown binary op: float ${operator} float`);
  }
}

function repeated(value: Value, times: number): Value {
  const count = Math.max(0, times);
  const size = typeof value === 'string' ? value.length : value instanceof List || value instanceof Tuple ? value.items.length : 0;
  if (size * count > SIZE_MAX) throw new ScriptError('excessive repeat');
  if (typeof value === 'string') return value.repeat(count);
  const items = value instanceof List || value instanceof Tuple ? Array.from({ length: count }, () => value.items).flat() : undefined;
  if (items === undefined) throw new ScriptError(`unknown binary op: ${typeOf(value)} * int`);
  return value instanceof List ? new List(items) : new Tuple(items);
}

function limited<T extends string | Value[]>(made: T): T {
  if (made.length > SIZE_MAX) throw new ScriptError('a value has become too large');
  return made;
}

function contains(container: Value, value: Value): boolean {
  if (container instanceof ValueSet) return container.has(value);
  if (container instanceof Dict) return container.get(value) !== undefined;
  if (container instanceof List || container instanceof Tuple) return container.items.some((item) => isEqual(item, value));
  if (typeof container === 'string' && typeof value === 'string') return container.includes(value);
  if (container instanceof Bytes && value instanceof Bytes) return container.latin1.includes(value.latin1);
  if (container instanceof Fields && typeof value === 'string') return container.fields.has(value);
  throw new ScriptError(`unknown binary op: ${typeOf(value)} in ${typeOf(container)}`);
}

/** `format % values`. */
function formatted(format: string, given: Value): string {
  const values = given instanceof Tuple ? [...given.items] : [given];
  const text = format.replaceAll(/%(?:\((\w+)\))?([%sdrfxgc])/g, (_all, key: string | undefined, verb: string) => {
    if (verb === '%') return '%';
    const value = key === undefined ? values.shift() : given instanceof Dict ? given.get(key) : undefined;
    if (value === undefined) throw new ScriptError('not enough arguments for format string');
    if (verb === 'r') return quoted(value);
    if (verb === 's' || verb === 'c') return textOf(value);
    if (!isNumber(value)) throw new ScriptError(`%${verb} format requires a number, not ${typeOf(value)}`);
    if (verb === 'x') return BigInt(value).toString(16);
    return verb === 'd' ? `${BigInt(Math.trunc(Number(value)))}` : verb === 'f' ? Number(value).toFixed(6) : `${Number(value)}`;
  });
  if (values.length > 0 && !(given instanceof Dict)) throw new ScriptError('too many arguments for format string');
  return text;
}
