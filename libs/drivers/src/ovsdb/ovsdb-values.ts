/** Values as OVSDB has them on the wire (RFC 7047, section 5.1). */
export type OvsdbAtom = string | number | boolean | readonly ['uuid', string] | readonly ['named-uuid', string];
export type OvsdbValue =
  OvsdbAtom | readonly ['set', readonly OvsdbAtom[]] | readonly ['map', readonly (readonly [OvsdbAtom, OvsdbAtom])[]];
export type OvsdbRow = Readonly<Record<string, OvsdbValue>>;

export const ovsdbSet = (atoms: readonly OvsdbAtom[]): OvsdbValue => ['set', atoms];
export const ovsdbMap = (entries: Readonly<Record<string, string>>): OvsdbValue => ['map', Object.entries(entries)];
export const ovsdbUuid = (uuid: string): OvsdbAtom => ['uuid', uuid];

/** The members of a set; a single value stands for a set of one. */
export function setMembers(value: OvsdbValue | undefined): readonly OvsdbAtom[] {
  if (value === undefined) return [];
  if (!Array.isArray(value)) return [value as OvsdbAtom];
  return value[0] === 'set' ? (value[1] as readonly OvsdbAtom[]) : value[0] === 'map' ? [] : [value as unknown as OvsdbAtom];
}

/** Strings of a set; others are left out. */
export const setStrings = (value: OvsdbValue | undefined): string[] =>
  setMembers(value).filter((atom): atom is string => typeof atom === 'string');

/** The rows that a column refers to. */
export function referredRows(value: OvsdbValue | undefined): string[] {
  const rows: string[] = [];
  for (const atom of setMembers(value)) if (Array.isArray(atom) && atom[0] === 'uuid') rows.push(atom[1] as string);
  return rows;
}

export function mapEntries(value: OvsdbValue | undefined): Readonly<Record<string, string>> {
  if (!Array.isArray(value) || value[0] !== 'map') return {};
  return Object.fromEntries((value[1] as readonly (readonly [OvsdbAtom, OvsdbAtom])[]).map(([key, item]) => [String(key), String(item)]));
}

/** Compares two values regardless of their order and wire format. Undefined counts as empty. */
export function isSameValue(one: OvsdbValue = ['set', []], other: OvsdbValue): boolean {
  const [first, second] = [onlyMember(one), onlyMember(other)];
  // A fast path: most values are a string or one pair, and large networks have many thousands.
  if (typeof first !== 'object' && typeof second !== 'object') return first === second;
  return hasSamePairs(first, second) || valueText(one) === valueText(other);
}

/** Whether two maps have the same pairs in the same order. */
function hasSamePairs(one: OvsdbValue, other: OvsdbValue): boolean {
  if (!Array.isArray(one) || !Array.isArray(other) || one[0] !== 'map' || other[0] !== 'map') return false;
  const [pairs, others] = [one[1] as readonly MapPair[], other[1] as readonly MapPair[]];
  return pairs.length === others.length && pairs.every(([key, value], index) => key === others[index]?.[0] && value === others[index]?.[1]);
}

const onlyMember = (value: OvsdbValue): OvsdbValue =>
  Array.isArray(value) && value[0] === 'set' && value[1].length === 1 ? (value[1][0] as OvsdbAtom) : value;

/** One text for equal values, whatever their order and form on the wire. */
export function valueText(value: OvsdbValue): string {
  if (!Array.isArray(value)) return JSON.stringify(value);
  // The server leaves out empty maps as it does empty sets.
  if (value[0] === 'map' && value[1].length > 0)
    return `{${(value[1] as readonly (readonly [OvsdbAtom, OvsdbAtom])[])
      .map((pair) => pair.map((atom) => JSON.stringify(atom)).join(':'))
      .sort()
      .join()}}`;
  return setMembers(value)
    .map((atom) => JSON.stringify(atom))
    .sort()
    .join();
}

/** Applies a difference to a set or map. @param change The members that were added or removed, and the new values of changed keys. */
export function changedValue(before: OvsdbValue = ['set', []], change: OvsdbValue): OvsdbValue {
  if (Array.isArray(change) && change[0] === 'map') return changedMap(before, change[1] as readonly MapPair[]);
  const toggled = new Map(setMembers(change).map((atom) => [atomText(atom), atom]));
  const kept = setMembers(before).filter((atom) => !toggled.delete(atomText(atom)));
  return ['set', [...kept, ...toggled.values()]];
}

type MapPair = readonly [OvsdbAtom, OvsdbAtom];

function changedMap(before: OvsdbValue, change: readonly MapPair[]): OvsdbValue {
  const pairs = new Map(
    (Array.isArray(before) && before[0] === 'map' ? (before[1] as readonly MapPair[]) : []).map((pair) => [pair[0], pair]),
  );
  for (const pair of change) {
    if (pairs.get(pair[0])?.[1] === pair[1]) pairs.delete(pair[0]);
    else pairs.set(pair[0], pair);
  }
  return ['map', [...pairs.values()]];
}

/** A key that is equal for equal members of a set, which all have the same type. */
const atomText = (atom: OvsdbAtom): OvsdbAtom => (Array.isArray(atom) ? (atom[1] as string) : atom);
