import { listItems } from '@incus/api/values/go-text.js';
import type { AclRules } from '../driver.js';

/** Whether a subject of a rule is a set of addresses. */
export const isAddressSet = (subject: string): boolean => subject.startsWith('$');

/** The name of a set in nftables, as in Incus. nftables refuses names that begin with a digit. */
export const addressSetName = (name: string, family: 4 | 6): string => `${/^\d/.test(name) ? 'n.' : ''}${name}_ipv${family}`;

/** Names of the sets in rules, each once. */
export function setsNamedBy(rules: AclRules['ingress']): string[] {
  const lists = rules.flatMap(({ source, destination }) => [source, destination]).filter((list) => list?.includes('$'));
  return [...new Set(lists.flatMap(listItems).filter(isAddressSet))].map((subject) => subject.slice(1));
}

/** Names of the sets in rules that are in force. */
export const addressSetsIn = (lists: readonly AclRules[]): string[] =>
  setsNamedBy(lists.flatMap(({ ingress, egress }) => [...ingress, ...egress]).filter(({ state }) => state !== 'disabled'));
