import { quote } from '@incus/api/values/go-text.js';

/** One row of the contract, as far as answering for what is not there needs it. */
export interface ContractRoute {
  readonly method: string;
  readonly path: string;
  readonly feature: string;
}

interface Answer {
  readonly status: 404 | 501;
  readonly message: string;
}

/** `{name}` is one segment, `{name...}` any number of them. */
export function matchesPath(pattern: string, path: string): boolean {
  const wanted = pattern.split('/');
  const given = path.split('/');
  for (const [index, segment] of wanted.entries()) {
    const actual = given[index];
    if (actual === undefined) return false;
    if (segment.endsWith('...}')) return actual !== '';
    if (segment.startsWith('{') ? actual === '' : segment !== actual) return false;
  }
  return wanted.length === given.length;
}

export const isInContract = (contract: readonly ContractRoute[], path: string): boolean =>
  contract.some((route) => matchesPath(route.path, path));

/** What LXD had beside the instances, as another name for some of them. */
const REMOVED_PATH = /^\/1\.0\/(?:containers|virtual-machines)(?:\/|$)/;

const METHODS = new Set(['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'PATCH']);

/**
 * What to say for a route nobody serves: a part of the contract we do not have yet is 501 and names the feature; a
 * known path with another method is 501 as in Incus; the rest is 404.
 */
export function unservedRoute(contract: readonly ContractRoute[], method: string, url: string): Answer {
  const path = url.split('?')[0] ?? '';
  const known = contract.filter((route) => matchesPath(route.path, path));
  if (known.length === 0)
    return { status: 404, message: REMOVED_PATH.test(path) ? 'not found (removed, use /1.0/instances)' : 'not found' };
  if (!METHODS.has(method)) return { status: 404, message: `Method ${quote(method)} not found` };
  const missing = known.find((route) => route.method === method);
  return { status: 501, message: missing === undefined ? 'not implemented' : `Not implemented: ${missing.feature}` };
}
