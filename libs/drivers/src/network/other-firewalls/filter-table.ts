/** The rules of nftables and iptables in one form, and what they do with a packet. */
import type { Range } from '@incus/base/range-overlap.js';
import { type IpFamily, parseIp, parseSubnet, positionOf, spanOf } from '../addresses/ip-address.js';
import type { Hook } from './flow.js';

export type Field = 'family' | 'iif' | 'oif' | 'source' | 'destination' | 'addressType' | 'protocol' | 'port' | 'sourcePort' | 'state';

/** A name, a prefix that ends in `*`, or a range of ports or of the positions of addresses. */
export type Value = string | Range<bigint>;

export interface Condition {
  /** `unknown`: it asks for something else, such as a mark or the time. */
  readonly field: Field | 'unknown';
  readonly values: readonly Value[];
  readonly isNegated: boolean;
}

export const UNKNOWN: Condition = { field: 'unknown', values: [], isNegated: false };

export type Verdict = 'accept' | 'drop';
export type Outcome = Verdict | 'return' | { readonly chain: string; readonly returns: boolean };

export interface Rule {
  readonly conditions: readonly Condition[];
  /** Undefined for a rule that only logs or counts. */
  readonly outcome: Outcome | undefined;
}

export interface BaseChain {
  readonly name: string;
  readonly hook: Hook;
  readonly policy: Verdict;
}

export interface FilterTable {
  readonly family: 'ip' | 'ip6' | 'inet';
  readonly name: string;
  /** For a table of iptables: the program that changes it, such as `ip6tables-nft`. */
  readonly program?: string;
  readonly bases: readonly BaseChain[];
  readonly chains: ReadonlyMap<string, readonly Rule[]>;
}

export interface Packet {
  /** A field can have several values, such as the states `new` and `dnat`. One without a value equals nothing that a rule names. */
  readonly fields: Readonly<Record<Field, readonly (string | bigint)[]>>;
  /** Where the rules for its port tell clients apart: is it from one that they let in, or from one that they keep out? */
  readonly client?: 'welcome' | 'unwelcome' | undefined;
}

export const sees = (table: FilterTable, family: IpFamily): boolean =>
  table.family === 'inet' || table.family === (family === 4 ? 'ip' : 'ip6');

/** Whether the table has the names that iptables gives. */
export const isOfIptables = ({ family, name, bases }: Pick<FilterTable, 'family' | 'name' | 'bases'>): boolean =>
  family !== 'inet' && name === 'filter' && bases.every((base) => base.name === base.hook.toUpperCase());

/** The kernel allows no deeper jumps. */
const DEPTH_MAX = 16;

/** @returns Also the chains that the packet has entered. */
export function verdictOf(table: FilterTable, base: BaseChain, packet: Packet): { verdict: Verdict; path: string[] } {
  const path: string[] = [];
  const walk = (chain: string, depth: number): Verdict | undefined => {
    if (depth > DEPTH_MAX) return undefined;
    path.push(chain);
    for (const rule of table.chains.get(chain) ?? []) {
      const { outcome } = rule;
      if (outcome === undefined || !applies(rule, packet)) continue;
      if (outcome === 'return') return undefined;
      if (typeof outcome === 'string') return outcome;
      const verdict = walk(outcome.chain, depth + 1);
      if (verdict !== undefined || !outcome.returns) return verdict;
    }
    return undefined;
  };
  return { verdict: walk(base.name, 0) ?? base.policy, path };
}

/** An unknown condition counts as met only in a rule that opens the packet's port, or that closes it for an unwelcome client. */
function applies({ conditions, outcome }: Rule, packet: Packet): boolean {
  const namesPort = conditions.some(({ field, isNegated }) => field === 'port' && !isNegated);
  const isMeant = namesPort && outcome === (packet.client === 'unwelcome' ? 'drop' : 'accept');
  return conditions.every(({ field, values, isNegated }) => {
    if (field === 'unknown') return isMeant;
    if (field === 'source' && isMeant && packet.client !== undefined) return true;
    if (field === 'iif' && isMeant && packet.client === 'unwelcome' && (isNegated || values.some((link) => link !== 'lo'))) return true;
    return packet.fields[field].some((own) => values.some((value) => includes(value, own))) !== isNegated;
  });
}

function includes(value: Value, own: string | bigint): boolean {
  if (typeof value !== 'string') return typeof own === 'bigint' && value.first <= own && own <= value.last;
  return typeof own === 'string' && (value.endsWith('*') ? own.startsWith(value.slice(0, -1)) : own === value);
}

const PROTOCOL_NAMES: ReadonlyMap<string, string> = new Map([
  ['6', 'tcp'],
  ['17', 'udp'],
  ['47', 'gre'],
]);

/** Reads one value of a rule. @param last Makes it a range. @returns A text that matches nothing if it is not understood */
export function valueOf(field: Field, text: string, last = text): Value {
  switch (field) {
    case 'source':
    case 'destination': {
      const subnet = parseSubnet(text);
      const end = parseIp(last);
      if (subnet === undefined) return text;
      return end === undefined ? spanOf(subnet) : { first: positionOf(subnet.address), last: positionOf(end) };
    }
    case 'port':
    case 'sourcePort':
      return /^\d+$/.test(text) && /^\d+$/.test(last) ? { first: BigInt(text), last: BigInt(last) } : text;
    case 'protocol':
      return PROTOCOL_NAMES.get(text) ?? text;
    case 'state':
    case 'addressType':
      return text.toLowerCase();
    default:
      return text;
  }
}

export type FirewallName = 'ufw' | 'firewalld' | 'Docker';

export const DOCKER_CHAIN = 'DOCKER-USER';

/** The start of the names of ufw's chains. */
export const ufwPrefix = (family: FilterTable['family']): string => (family === 'ip6' ? 'ufw6' : 'ufw');

/** A disabled ufw leaves only its top chains behind. */
export const hasUfw = (table: FilterTable): boolean => table.chains.has(`${ufwPrefix(table.family)}-user-input`);

/** With either of its back ends. */
export const hasFirewalld = (table: FilterTable): boolean =>
  table.name === 'firewalld' || table.chains.has('INPUT_ZONES') || table.chains.has('INPUT_POLICIES');

/** The program whose rules decide at a hook. Docker shares its chain with ufw, and does not drop what ufw accepts. */
export function firewallOf(table: FilterTable, hook: Hook): FirewallName | undefined {
  if (hasUfw(table)) return 'ufw';
  if (hasFirewalld(table)) return 'firewalld';
  return hook === 'forward' && table.chains.has(DOCKER_CHAIN) ? 'Docker' : undefined;
}
