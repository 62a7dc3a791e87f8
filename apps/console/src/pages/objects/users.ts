import { type Entity, entityOf } from '../../text/entities.js';
import { countOf } from '../../text/format.js';

/** The objects of a `used_by`, which lists an instance once for each of its devices. */
export const usersOf = (urls: readonly string[]): (Entity & { readonly url: string })[] =>
  [...new Set(urls)].map((url) => ({ ...entityOf(url), url }));

/** Such as `3 instances` and `1 profile`. */
export function countsOf(users: readonly Entity[]): string[] {
  const counts = new Map<string, number>();
  for (const { kind } of users) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  return [...counts].map(([kind, count]) => countOf(count, kind));
}
