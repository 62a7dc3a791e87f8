import { listItems, quote } from '../values/go-text.js';
import type { Check } from '../values/value-checks.js';

const ALIASES_MAX = 32;
/** Leaves room for a project's label and the network's domain. */
const LENGTH_MAX = 128;

/** The check of the NIC option `dns.aliases`. */
export const dnsAliasesError: Check = (value) => {
  const aliases = listItems(value);
  if (aliases.length > ALIASES_MAX) return `A NIC can have at most ${ALIASES_MAX} aliases`;
  const isName = (alias: string): boolean => alias.length <= LENGTH_MAX && alias.split('.').every((label) => /^\w[\w-]{0,62}$/.test(label));
  const wrong = aliases.find((alias) => !isName(alias) || alias.toLowerCase() === '_gateway');
  return wrong === undefined
    ? undefined
    : `Invalid alias ${quote(wrong)}: use up to ${LENGTH_MAX} letters, digits, "_", "-" and ".", with at most 63 between dots, and not "_gateway"`;
};
