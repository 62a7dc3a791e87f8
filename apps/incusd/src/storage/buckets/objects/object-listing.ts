import { atOnce } from '@incus/base/at-once.js';
import { bytesOf, textOf } from '../protocol/s3-request.js';
import { AFTER_ALL, type Walk, walkKeys } from './key-walk.js';
import type { ObjectMeta } from './object-meta.js';
import type { ObjectStore } from './object-store.js';

export interface ListOrder {
  readonly prefix: string;
  readonly delimiter: string;
  /** A key or a common prefix. The page begins after it. */
  readonly after: string;
  readonly count: number;
}

export interface Page {
  readonly objects: readonly { readonly key: string; readonly meta: ObjectMeta }[];
  readonly prefixes: readonly string[];
  /** `after` for the next page. Undefined on the last one. */
  readonly next: string | undefined;
}

const LANES = 4;

/** One page of a listing. Pages of one bucket are made one at a time, which bounds their memory. */
export const listObjects = (store: ObjectStore, order: ListOrder, signal: AbortSignal): Promise<Page> =>
  store.locked('listing', () => readPage(store, order, signal));

async function readPage(store: ObjectStore, order: ListOrder, signal: AbortSignal): Promise<Page> {
  const [prefix, delimiter, after] = [bytesOf(order.prefix), bytesOf(order.delimiter), bytesOf(order.after)];
  const groupOf = (key: string): string | undefined => {
    const at = delimiter === '' || !key.startsWith(prefix) ? -1 : key.indexOf(delimiter, prefix.length);
    return at < 0 ? undefined : key.slice(0, at + delimiter.length);
  };
  const walk: Walk = { prefix, after: groupOf(after) === after ? `${after}${AFTER_ALL}` : after, isShallow: delimiter === '/', signal };
  const [keys, prefixes]: [string[], string[]] = [[], []];
  let [last, next]: (string | undefined)[] = [];
  for await (const key of walkKeys(store.data, walk)) {
    if (keys.length + prefixes.length >= order.count) {
      next = last;
      break;
    }
    const group = groupOf(key);
    last = textOf(group ?? key);
    (group === undefined ? keys : prefixes).push(last);
    if (group !== undefined) walk.after = `${group}${AFTER_ALL}`;
  }
  const metas = new Map<string, ObjectMeta | undefined>();
  await atOnce(keys, LANES, async (key) => void metas.set(key, await store.describe(key)));
  const objects = keys.flatMap((key) => {
    const meta = metas.get(key);
    // The object was deleted after the walk.
    return meta === undefined ? [] : [{ key, meta }];
  });
  return { objects, prefixes, next };
}
