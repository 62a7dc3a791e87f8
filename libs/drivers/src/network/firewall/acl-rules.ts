import { invalid } from '@incus/base/fault.js';
import { isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import type { NetworkAclRule } from '@incus/api/networks/network-acl.js';
import { isIpRange } from '@incus/api/values/value-checks.js';
import { parseCidr, parseIp } from '@incus/api/values/address.js';
import { addressSetName, isAddressSet } from './address-set-names.js';
import type { AclRules } from '../driver.js';
import { type IpFamily } from '../addresses/ip-address.js';
import { canonicalValue } from '../addresses/canonical-values.js';

/** Seen from the instances: `egress` is what they send. */
export type AclDirection = 'ingress' | 'egress';

export interface AclRule {
  readonly direction: AclDirection;
  readonly rule: NetworkAclRule;
  /** The prefix of each packet in the kernel log. Undefined if the rule is not logged. */
  readonly log: string | undefined;
}

/** The rules of the ACLs of one network or NIC, and the default actions. */
export interface AclPolicy {
  /** In order: the first matching rule decides. */
  readonly rules: readonly AclRule[];
  readonly defaults: readonly AclRule[];
}

/** Drop and reject rules come before allow rules, whichever ACL they are in. */
const ORDER = ['drop', 'reject', 'allow', 'allow-stateless'];

/**
 * @param label Begins the log's lines: the network's or the device's name.
 * @param config Of the network or the device, for `security.acls.default.*`.
 */
export function aclPolicy(label: string, lists: readonly AclRules[], config: Readonly<Record<string, string>>): AclPolicy {
  const rules = lists
    .flatMap((list) =>
      (['ingress', 'egress'] as const).flatMap((direction) => list[direction].map((rule, index) => ({ direction, rule, index }))),
    )
    .filter(({ rule }) => rule.state !== 'disabled')
    .map(({ direction, rule, index }) => ({ direction, rule, log: rule.state === 'logged' ? `${label}-${direction}-${index}` : undefined }))
    .sort((a, b) => ORDER.indexOf(a.rule.action) - ORDER.indexOf(b.rule.action));
  const defaults = (['egress', 'ingress'] as const).map((direction) => {
    const action = config[`security.acls.default.${direction}.action`] || 'reject';
    const isLogged = isTrue(config[`security.acls.default.${direction}.logged`]);
    return { direction, rule: { action, state: 'enabled' }, log: isLogged ? `${label}-${direction}` : undefined };
  });
  return { rules, defaults };
}

/** The family of an address, a subnet or a range. Undefined for a name. */
export function subjectFamily(subject: string): IpFamily | undefined {
  if (subject.includes('-')) return isIpRange(subject) === undefined ? parseIp(subject.slice(0, subject.indexOf('-')))?.family : undefined;
  return (subject.includes('/') ? parseCidr(subject)?.address : parseIp(subject))?.family;
}

/**
 * The first subject of a rule that is neither an address nor an address set. The host's firewall cannot resolve such a name.
 * @returns The first one named.
 */
export const namedSubject = (rule: NetworkAclRule): string | undefined =>
  [...listItems(rule.source), ...listItems(rule.destination)].find(isName);

const isName = (subject: string): boolean => !isAddressSet(subject) && subjectFamily(subject) === undefined;

/** @returns Alternative matches: one for the literal addresses, and one for each set. Empty if no subject is of this family. */
function addressMatches(side: 'saddr' | 'daddr', list: string | undefined, family: IpFamily): string[][] {
  const subjects = listItems(list);
  if (subjects.length === 0) return [[]];
  const address = `${family === 4 ? 'ip' : 'ip6'} ${side}`;
  const fitting = subjects.filter((subject) => {
    const own = subjectFamily(subject);
    if (own === undefined && !isAddressSet(subject)) throw invalid(`Unsupported nftables subject ${quote(subject)}`);
    return own === family;
  });
  const sets = subjects.filter(isAddressSet).map((subject) => [`${address} @${addressSetName(subject.slice(1), family)}`]);
  return [...(fitting.length === 0 ? [] : [[`${address} { ${fitting.map(canonicalValue).join(', ')} }`]]), ...sets];
}

function protocolMatch(rule: NetworkAclRule): string[] {
  const { protocol } = rule;
  if (protocol === 'tcp' || protocol === 'udp') {
    const ports = (side: string, list: string | undefined): string[] =>
      listItems(list).length === 0 ? [] : [`th ${side} { ${listItems(list).map(canonicalValue).join(', ')} }`];
    return [`meta l4proto ${protocol}`, ...ports('sport', rule.source_port), ...ports('dport', rule.destination_port)];
  }
  if (protocol !== 'icmp4' && protocol !== 'icmp6') return [];
  const word = protocol === 'icmp4' ? 'icmp' : 'icmpv6';
  const field = (name: string, value = ''): string[] => (value === '' ? [] : [`${word} ${name} ${canonicalValue(value)}`]);
  // `ip6 nexthdr` would miss packets with extension headers.
  const family = protocol === 'icmp4' ? 'ip protocol icmp' : 'ip6 version 6 meta l4proto icmpv6';
  return [family, ...field('type', rule.icmp_type), ...field('code', rule.icmp_code)];
}

/** The address families that a rule applies to. Undefined if it names none. */
function familiesOf(rule: NetworkAclRule): readonly (IpFamily | undefined)[] {
  if (rule.protocol === 'icmp4') return [4];
  if (rule.protocol === 'icmp6') return [6];
  return (rule.source ?? '') === '' && (rule.destination ?? '') === '' ? [undefined] : [4, 6];
}

const VERDICTS: Readonly<Record<string, string>> = { allow: 'accept', 'allow-stateless': 'accept', drop: 'drop', reject: 'reject' };

/**
 * Translates a rule to nft syntax, with lines for each address family that it applies to.
 * @param interfaceName Where packets to and from the instances pass.
 * @param options.canReject False where the kernel can only drop.
 * @throws Fault `invalid` for subjects that a bridge does not know.
 */
export const aclLines = (rule: AclRule, interfaceName: string, options = { canReject: true }): string[] =>
  aclLinesFor(`${rule.direction === 'ingress' ? 'oifname' : 'iifname'} "${interfaceName}"`, rule, options);

/** As {@link aclLines}, for the packets of any match. */
export function aclLinesFor(packets: string, { rule, log }: AclRule, options = { canReject: true }): string[] {
  const verdict = VERDICTS[rule.action];
  if (verdict === undefined) throw invalid(`Unrecognised action ${quote(rule.action)}`);
  const end = [
    ...(log === undefined ? [] : [`log prefix "${log.replace(/[^-_.:/a-zA-Z0-9]/g, '_').slice(0, LOG_PREFIX_MAX)} "`]),
    verdict === 'reject' && !options.canReject ? 'drop' : verdict,
  ];
  const protocol = protocolMatch(rule);
  const lines = familiesOf(rule).flatMap((family) => {
    const sources = family === undefined ? [[]] : addressMatches('saddr', rule.source, family);
    const targets = family === undefined ? [[]] : addressMatches('daddr', rule.destination, family);
    const addresses = sources.flatMap((source) => targets.map((target) => [...source, ...target]));
    return addresses.map((match) => [packets, ...match, ...protocol, ...end].join(' '));
  });
  if (lines.length === 0) throw invalid('Source and destination of an ACL rule have no address family in common');
  return lines;
}

/** The kernel's bound is 127 bytes with the blank at the end. */
const LOG_PREFIX_MAX = 120;
