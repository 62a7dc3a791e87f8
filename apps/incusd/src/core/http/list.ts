import { compileFilter } from '@incus/api/filter/filter.js';
import type { ListQuery } from './request.js';
import { type Reply, sync } from './reply.js';

/** A collection: URLs at recursion 0, objects above; filtered either way. */
export function listReply<T>(items: readonly T[], query: ListQuery, urlOf: (item: T) => string): Reply {
  const kept = filtered(items, query.filter);
  return sync(query.recursion > 0 ? kept : kept.map(urlOf));
}

/** @throws Fault `invalid` for a filter that cannot be read. */
export function filtered<T>(items: readonly T[], filter: string): readonly T[] {
  if (filter === '') return items;
  const matches = compileFilter(filter);
  return items.filter((item) => matches(item));
}
