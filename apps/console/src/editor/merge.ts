type Tree = Readonly<Record<string, unknown>>;

const isTree = (value: unknown): value is Tree => typeof value === 'object' && value !== null && !Array.isArray(value);

const own = (tree: Tree, key: string): unknown => (Object.hasOwn(tree, key) ? tree[key] : undefined);

const keysOf = (...trees: readonly Tree[]): string[] => [...new Set(trees.flatMap((tree) => Object.keys(tree)))];

/** Compares JSON values. The order of keys does not count. */
export function isSame(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, index) => isSame(item, b[index]));
  if (isTree(a) && isTree(b)) return keysOf(a, b).every((key) => isSame(own(a, key), own(b, key)));
  return a === b;
}

/** Applies the changes from `base` to `mine` onto `theirs`. Where both changed a value or a list, mine wins. */
export function merged<T>(base: T, mine: T, theirs: T): T {
  if (isSame(base, mine)) return theirs;
  if (!isTree(base) || !isTree(mine) || !isTree(theirs)) return mine;
  const entries = keysOf(theirs, mine).map((key) => [key, merged(own(base, key), own(mine, key), own(theirs, key))]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as T;
}
