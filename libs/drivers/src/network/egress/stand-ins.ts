import { createHash } from 'node:crypto';
import { egressKindOf, type EgressRule, isWildcardName } from '@incus/api/instances/egress-config.js';

/**
 * The names and instances of a list by their stand-in addresses, wildcards last. An address follows from its name, so one that a client has cached
 * stays valid after a change of the list or a move.
 */
export function standInsOf(rules: readonly EgressRule[]): Map<string, string> {
  const names = [...new Set(rules.map(({ name }) => name))].filter((name) => egressKindOf(name) !== 'address').sort();
  const standIns = new Map<string, string>();
  for (const name of [...names.filter((one) => !isWildcardName(one)), ...names.filter(isWildcardName)]) {
    let attempt = 0;
    while (standIns.has(addressOf(name, attempt))) attempt += 1;
    standIns.set(addressOf(name, attempt), name);
  }
  return standIns;
}

function addressOf(name: string, attempt: number): string {
  const [high = 0, middle = 0, low = 0] = createHash('sha256').update(`${attempt} ${name}`).digest();
  return `198.${18 + (high % 2)}.${middle}.${1 + (low % 254)}`;
}
