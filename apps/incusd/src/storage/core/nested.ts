/** Runs `work` inside `wrap` for each item, the first one outermost. */
export const nested = <Item, T>(
  items: readonly Item[],
  wrap: (item: Item, inner: () => Promise<T>) => Promise<T>,
  work: () => Promise<T>,
): Promise<T> => items.reduceRight((inner, item) => () => wrap(item, inner), work)();
