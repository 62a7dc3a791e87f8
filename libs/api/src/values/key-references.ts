/** A key whose value names other objects says so in its rule. Renames and forms read that (decision 98). */
import type { Check } from './value-checks.js';

export interface Reference {
  readonly kind: 'acl' | 'group' | 'instance' | 'integration' | 'interface' | 'member' | 'network' | 'pool' | 'repository' | 'zone';
  /** The value has several items, separated by commas. */
  readonly list?: true;
  /** What stands before the name. */
  readonly prefix?: string;
  /** What stands between the name and the rest of its item. */
  readonly separator?: string;
}

export type NamingCheck = Check & { readonly references?: readonly Reference[] };

export const naming = (check: Check, ...references: readonly Reference[]): NamingCheck =>
  Object.assign((value: string) => check(value), { references });

/** The value after the rename of an object. It keeps its spaces. */
export function withNewName(value: string, { list, prefix = '', separator }: Reference, before: string, after: string): string {
  const renamed = (item: string): string => {
    const isNamed = separator === undefined ? item.trim() === prefix + before : item.trim().startsWith(prefix + before + separator);
    return isNamed ? item.replace(prefix + before, () => prefix + after) : item;
  };
  return list ? value.split(',').map(renamed).join(',') : renamed(value);
}
