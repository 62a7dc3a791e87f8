/** Matches texts that contain every word of the query, in any case and order. The texts must be in lower case. */
export function matcherOf(query: string): (lowerCaseText: string) => boolean {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  return (text) => words.every((word) => text.includes(word));
}

export function searched<T>(items: readonly T[], query: string, textOf: (item: T) => string): readonly T[] {
  const matches = matcherOf(query);
  return query.trim() === '' ? items : items.filter((item) => matches(textOf(item).toLowerCase()));
}
