import { IF_IDS_HEADER, type ObjectIds } from '@incus/api/values/object-ids.js';
import { path } from './calls.js';

/** The objects that a user has looked at. A request about one of their names is meant for that object, and no later one. */
export class SeenObjects {
  private readonly ids = new Map<string, string>();

  /** The first ID of each name stays. */
  add(ids: ObjectIds = {}): void {
    for (const [url, id] of Object.entries(ids)) if (!this.ids.has(url)) this.ids.set(url, id);
  }

  /** After the user's own deletion, which frees the name. */
  forget(url: string): void {
    for (const key of keysOf(pathOf(url), url)) this.ids.delete(key);
  }

  /** The precondition for the objects in the path of a request, and for the snapshot that it restores. */
  headersFor(url: string, body?: unknown): Record<string, string> {
    if (this.ids.size === 0) return {};
    const segments = pathOf(url).split('/');
    const paths = segments.map((_, index) => segments.slice(0, index + 1).join('/'));
    const restored = (body as { readonly restore?: unknown } | null | undefined)?.restore;
    if (typeof restored === 'string') paths.push(pathOf(url) + path`/snapshots/${restored}`);
    const pairs = paths
      .flatMap((one) => keysOf(one, url))
      .filter((key) => this.ids.has(key))
      .map((key) => `${encodeURIComponent(key)}=${this.ids.get(key)}`);
    return pairs.length === 0 ? {} : { [IF_IDS_HEADER]: pairs.join('&') };
  }
}

const pathOf = (url: string): string => url.split('?')[0] ?? '';

/** As an object of the server, and as one in the project of the request. */
function keysOf(objectPath: string, url: string): string[] {
  const project = /[?&]project=([^&]+)/.exec(url)?.[1] ?? 'default';
  return [objectPath, `${objectPath}?project=${project}`];
}
