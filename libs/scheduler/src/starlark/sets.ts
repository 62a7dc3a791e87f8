import { ScriptError } from './script-error.js';
import { itemsOf, type Value, ValueSet } from './values.js';

type Combination = (a: ValueSet, b: ValueSet) => ValueSet;

const union: Combination = (a, b) => new ValueSet([...a.items, ...b.items]);
const intersection: Combination = (a, b) => new ValueSet(a.items.filter((item) => b.has(item)));
const difference: Combination = (a, b) => new ValueSet(a.items.filter((item) => !b.has(item)));
const symmetricDifference: Combination = (a, b) => union(difference(a, b), difference(b, a));
const isSubset = (a: ValueSet, b: ValueSet): boolean => a.items.every((item) => b.has(item));

/** The operators between two sets. */
export const SET_OPERATORS: Readonly<Record<string, (a: ValueSet, b: ValueSet) => Value>> = {
  '|': union,
  '&': intersection,
  '-': difference,
  '^': symmetricDifference,
  '<=': isSubset,
  '>=': (a, b) => isSubset(b, a),
  '<': (a, b) => a.size < b.size && isSubset(a, b),
  '>': (a, b) => a.size > b.size && isSubset(b, a),
};

const setOf = (items: Value | undefined): ValueSet => new ValueSet(itemsOf(items));

function take(self: ValueSet, item: Value | undefined, method: string): Value {
  if (item === undefined || !self.has(item)) throw new ScriptError(`${method}: missing key`);
  self.delete(item);
  return item;
}

/** Methods that change a set have no value. */
const none = (_done: unknown): null => null;

export const SET_METHODS: Readonly<Record<string, (self: ValueSet, args: readonly Value[]) => Value>> = {
  add: (self, [item = null]) => none(self.add([item])),
  clear: (self) => none(self.clear()),
  difference: (self, [other]) => difference(self, setOf(other)),
  discard: (self, [item = null]) => none(self.delete(item)),
  intersection: (self, [other]) => intersection(self, setOf(other)),
  issubset: (self, [other]) => isSubset(self, setOf(other)),
  issuperset: (self, [other]) => isSubset(setOf(other), self),
  pop: (self) => take(self, self.items[0], 'pop'),
  remove: (self, [item]) => none(take(self, item, 'remove')),
  symmetric_difference: (self, [other]) => symmetricDifference(self, setOf(other)),
  union: (self, others) => others.map(setOf).reduce(union, new ValueSet(self.items)),
  update: (self, others) => none(self.add(others.flatMap((other) => itemsOf(other)))),
};
