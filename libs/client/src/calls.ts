import type { Envelope } from '@incus/api/values/envelope.js';
import type { ObjectIds } from '@incus/api/values/object-ids.js';

export type Query = Readonly<Record<string, string | number | boolean | undefined>>;

export interface CallOptions {
  readonly query?: Query | undefined;
  /** JSON unless it is bytes or a stream. */
  readonly body?: unknown;
  /** Sent as If-Match: the change is refused with 412 when the object changed since it was read. */
  readonly etag?: string | undefined;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** An object together with what is needed to write it back safely. */
export interface Versioned<T> {
  readonly value: T;
  readonly etag: string;
  /** Only if the client has asked for them. */
  readonly ids?: ObjectIds | undefined;
}

export interface Reply<T> {
  readonly envelope: Envelope<T>;
  readonly etag: string;
  readonly location: string;
}

/** `/1.0/instances` + `{name}` with escaping: path`/1.0/instances/${name}`. */
export function path(parts: TemplateStringsArray, ...names: readonly string[]): string {
  return parts.reduce((whole, part, index) => `${whole}${encodeURIComponent(names[index - 1]!)}${part}`);
}

export function appendQuery(url: string, query: Query): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : [`${encodeURIComponent(name)}=${encodeURIComponent(String(value)).replaceAll('%20', '+')}`],
  );
  if (pairs.length === 0) return url;
  return `${url}${url.includes('?') ? '&' : '?'}${pairs.join('&')}`;
}
