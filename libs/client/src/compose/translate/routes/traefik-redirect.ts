/** Reads those uses of Traefik's middleware `redirectregex` that treat all paths of a host alike. */
import { parseRedirect } from '@incus/api/ingress/route-options.js';
import type { TraefikOptions } from './traefik-options.js';

const SCHEME = String.raw`https?\??|\((?:\?:)?(?:https\?|http\|https|https\|http)\)`;
const OPTIONAL_WWW = String.raw`\((?:\?:)?www\\?\.\)\??`;
const ANY_REST = String.raw`(?:/\??)?\(/?\.[*+]\)\??`;
/** A scheme, a literal host or its start, and a group for the rest. Such a pattern means the same in Go, and cannot take long. */
const SIMPLE = new RegExp(String.raw`^\^?(?:${SCHEME})://(?:${OPTIONAL_WWW})?(?:[a-z\d-]|\\?\.)*${ANY_REST}\$?$`);
const REST = '/rest-of-the-path';

const patternOf = (options: TraefikOptions): string => options.get('regex').replaceAll('\\/', '/');

export const isSimpleRedirect = (options: TraefikOptions): boolean => SIMPLE.test(patternOf(options));

/**
 * @param url Of a route, without a slash at the end.
 * @returns The value of the option `redirect`, which is empty if the pattern does not match. Undefined if a route cannot do the same
 */
export function redirectOf(options: TraefikOptions, url: string): string | undefined {
  const groups = new RegExp(patternOf(options)).exec(url + REST);
  if (groups === null) return '';
  const result = options.get('replacement').replace(/\$(?:\{(\w+)\}|(\w+))/g, (_, a?: string, b?: string) => groups[Number(a ?? b)] ?? '');
  const target = result.slice(0, -REST.length);
  if (!result.endsWith(REST) || !/^https?:/.test(target) || parseRedirect(target) === undefined) return undefined;
  // Without its scheme, it follows the port of the proxy.
  return target.replace(/^https:\/\//, '');
}
