/** The gateway connects from the host, where no ACL sees it. So it gets the destinations that the ACLs would have allowed. */
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { listItems } from '@incus/api/values/go-text.js';
import { formatCidr, parseSubnet, spanOf } from '../addresses/ip-address.js';
import { canonicalValue } from '../addresses/canonical-values.js';
import { parsePorts } from '../addresses/port-ranges.js';
import type { AclPolicy } from '../firewall/acl-rules.js';

/** IPv4 addresses. The end is not included. */
type Span = readonly [start: number, end: number];

const END = 2 ** 32;

function spansOf(list: string | undefined): Span[] {
  if (!list) return [[0, END]];
  return listItems(list).flatMap((subject) => {
    const [first, last = first] = canonicalValue(subject).split('-').map(parseSubnet);
    if (first?.address.family !== 4 || last === undefined) return [];
    return [[Number(spanOf(first).first), Number(spanOf(last).last) + 1] as const];
  });
}

/** In ascending order. */
function outside(spans: readonly Span[]): Span[] {
  const gaps: Span[] = [];
  let next = 0;
  for (const [start, end] of [...spans.toSorted(([a], [b]) => a - b), [END, END] as const]) {
    if (start > next) gaps.push([next, start]);
    next = Math.max(next, end);
  }
  return gaps;
}

const isAllowing = ({ action }: NetworkAclRule): boolean => action.startsWith('allow');

/** The guest's source port is unknown, so a rule that names one can only refuse. */
function applies(rule: NetworkAclRule, source: number, port: number): boolean {
  if ((rule.protocol && rule.protocol !== 'tcp') || (rule.source_port && isAllowing(rule))) return false;
  const ports = parsePorts(rule.destination_port || '1-65535');
  const hasPort = typeof ports === 'string' ? !isAllowing(rule) : ports.some(({ first, last }) => first <= port && port <= last);
  return hasPort && spansOf(rule.source).some(([start, end]) => start <= source && source < end);
}

function closedBy({ rules, defaults }: AclPolicy, source: number, port: number): Span[] {
  const matching = (all: AclPolicy['rules'], allows: boolean): Span[] =>
    all
      .filter(({ direction, rule }) => direction === 'egress' && isAllowing(rule) === allows && applies(rule, source, port))
      .flatMap(({ rule }) => spansOf(rule.destination));
  return [...matching(rules, false), ...outside(matching([...rules, ...defaults], true))];
}

function subnetsOf([start, end]: Span): string[] {
  if (start === end) return [];
  let bits = 32;
  while (start % 2 ** bits !== 0 || start + 2 ** bits > end) bits -= 1;
  return [formatCidr({ address: { family: 4, value: BigInt(start) }, prefix: 32 - bits }), ...subnetsOf([start + 2 ** bits, end])];
}

/** Where all policies allow TCP from an address to a port. @param policies With addresses in place of address sets. */
export function reachableSubnets(policies: readonly AclPolicy[], address: string, port: number): string[] {
  const source = Number(parseSubnet(address)?.address.value);
  return outside(policies.flatMap((policy) => closedBy(policy, source, port))).flatMap(subnetsOf);
}

/** The IPv4 addresses in `subnets` that are in none of `removed`. */
export function subnetsWithout(subnets: readonly string[], removed: readonly string[]): string[] {
  return outside([...outside(subnets.flatMap(spansOf)), ...removed.flatMap(spansOf)]).flatMap(subnetsOf);
}
