/** `filter` with an asynchronous condition. It asks for one item at a time, so a long list does not fill a lane. */
export async function matching<T>(items: Iterable<T>, matches: (item: T) => Promise<boolean>): Promise<T[]> {
  const found: T[] = [];
  for (const item of items) if (await matches(item)) found.push(item);
  return found;
}
