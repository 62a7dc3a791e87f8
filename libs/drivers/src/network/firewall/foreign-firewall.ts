import { contains, type IpInterface, parseCidr, parseIp } from '../addresses/ip-address.js';

/** Whether firewalls of other programs let the traffic of a bridge through: an `accept` of ours does not overrule their `drop`. */

export interface FirewallChain {
  readonly family: string;
  readonly table: string;
  readonly name: string;
  /** Set for a base chain. */
  readonly hook?: string;
  readonly type?: string;
  readonly policy?: string;
}

/** As `nft -j` lists them. */
export interface FirewallRule {
  readonly family: string;
  readonly table: string;
  readonly chain: string;
  readonly expr: readonly Readonly<Record<string, unknown>>[];
}

/** A packet that is forwarded from or to a bridge, or that arrives for a tunnel. */
export interface ForwardedPacket {
  readonly iif: string;
  readonly oif: string;
  /** An answer, rather than the first packet of a connection. */
  readonly isReply: boolean;
  /** The bridge's subnet: where the packet comes from, or goes to as a reply. */
  readonly subnet: IpInterface;
  /** The destination port of a tunnel's packet, which comes from `subnet` and is not tracked. */
  readonly udpPort?: number;
}

type Verdict = 'accept' | 'drop';

/** @param rules The rules of the chain's table. A condition on anything but interfaces, subnets, ports and connection state counts as not met. */
export function verdictOf(base: FirewallChain, rules: readonly FirewallRule[], packet: ForwardedPacket): Verdict {
  return verdictIn(base.name, rules, packet, 0) ?? (base.policy === 'drop' ? 'drop' : 'accept');
}

/** Deeper jumps than the kernel allows are not followed. */
const DEPTH_MAX = 16;

function verdictIn(chain: string, rules: readonly FirewallRule[], packet: ForwardedPacket, depth: number): Verdict | undefined {
  if (depth > DEPTH_MAX) return undefined;
  for (const rule of rules) {
    if (rule.chain !== chain) continue;
    const outcome = outcomeOf(rule.expr, packet);
    if (outcome === 'return') return undefined;
    if (outcome === 'accept' || outcome === 'drop') return outcome;
    if (outcome === undefined) continue;
    const verdict = verdictIn(outcome.to, rules, packet, depth + 1);
    if (verdict !== undefined || outcome.isFinal) return verdict;
  }
  return undefined;
}

type Outcome = Verdict | 'return' | { readonly to: string; readonly isFinal: boolean } | undefined;

function outcomeOf(expressions: FirewallRule['expr'], packet: ForwardedPacket): Outcome {
  for (const expression of expressions) {
    const [kind = '', content] = Object.entries(expression)[0] ?? [];
    const outcome = OUTCOMES[kind]?.(content);
    if (outcome !== undefined) return outcome;
    if (NEUTRAL.has(kind)) continue;
    const { match, xt } = expression as { readonly match?: Match; readonly xt?: Extension };
    const isFulfilled = match === undefined ? xt !== undefined && fulfils(xt, packet) : matches(match, packet);
    if (!isFulfilled) return undefined;
  }
  return undefined;
}

const target = (content: unknown): string => (content as { readonly target: string }).target;

const OUTCOMES: Readonly<Record<string, (content: unknown) => Outcome>> = {
  accept: () => 'accept',
  drop: () => 'drop',
  reject: () => 'drop',
  return: () => 'return',
  jump: (content) => ({ to: target(content), isFinal: false }),
  goto: (content) => ({ to: target(content), isFinal: true }),
  xt: (content) => {
    const { type, name } = content as Extension;
    return type === 'target' && (name === 'REJECT' || name === 'DROP') ? 'drop' : undefined;
  },
};

const NEUTRAL: ReadonlySet<string> = new Set(['counter', 'log', 'comment']);

/** An `iptables` extension. nft does not list its options. */
interface Extension {
  readonly type: string;
  readonly name: string;
}

const fulfils = ({ type, name }: Extension, { isReply, udpPort }: ForwardedPacket): boolean =>
  type === 'match' && (name === 'comment' || (name === 'conntrack' && isReply) || (name === 'addrtype' && udpPort !== undefined));

interface Match {
  readonly op: string;
  readonly left: {
    readonly meta?: { readonly key: string };
    readonly ct?: { readonly key: string };
    readonly payload?: { readonly protocol: string; readonly field: string };
  };
  readonly right: unknown;
}

function matches({ op, left, right }: Match, packet: ForwardedPacket): boolean {
  const { iif, oif, isReply, subnet } = packet;
  const isIn = (test: (value: unknown) => boolean): boolean => valuesOf(right).some(test) === (op !== '!=');
  if (left.meta?.key === 'iifname') return isIn((value) => isNamed(iif, value));
  if (left.meta?.key === 'oifname') return isIn((value) => isNamed(oif, value));
  if (left.meta?.key === 'nfproto') return isIn((value) => value === `ipv${subnet.address.family}`);
  const ofTunnel = packet.udpPort === undefined ? undefined : tunnelTest(left, packet.udpPort);
  if (ofTunnel !== undefined) return isIn(ofTunnel);
  if (left.ct?.key === 'state') return isIn((value) => value === (isReply ? 'established' : 'new'));
  const isOurs = left.payload?.field === (isReply ? 'daddr' : 'saddr') && ['ip', 'ip6'].includes(left.payload.protocol);
  return isOurs && isIn((value) => covers(value, subnet));
}

function tunnelTest({ meta, ct, payload }: Match['left'], port: number): ((value: unknown) => boolean) | undefined {
  if (ct?.key === 'state') return (value) => value === 'untracked';
  if (['l4proto', 'protocol', 'nexthdr'].includes(meta?.key ?? payload?.field ?? '')) return (value) => value === 'udp' || value === 17;
  if (payload?.field !== 'dport' || !['udp', 'th'].includes(payload.protocol)) return undefined;
  return (value) => {
    const [first, last] = (value as { readonly range?: readonly unknown[] } | null)?.range ?? [value, value];
    return Number(first) <= port && port <= Number(last);
  };
}

function valuesOf(right: unknown): readonly unknown[] {
  const set = (right as { readonly set?: unknown } | null)?.set;
  if (Array.isArray(set)) return set;
  return Array.isArray(right) ? right : [right];
}

const isNamed = (name: string, value: unknown): boolean =>
  typeof value === 'string' && (value.endsWith('*') ? name.startsWith(value.slice(0, -1)) : name === value);

function covers(value: unknown, subnet: IpInterface): boolean {
  const single = typeof value === 'string' ? { addr: value, len: value.includes(':') ? 128 : 32 } : undefined;
  const prefix = single ?? (value as { readonly prefix?: { readonly addr: string; readonly len: number } } | null)?.prefix;
  const net = prefix === undefined ? undefined : parseCidr(`${prefix.addr}/${prefix.len}`);
  return net !== undefined && parseIp(prefix?.addr ?? '') !== undefined && net.prefix <= subnet.prefix && contains(net, subnet.address);
}

/** The commands that let a bridge's traffic through, for the program that created the chain. */
export function remedyFor(bridge: string, base: FirewallChain, chains: readonly FirewallChain[]): string[] {
  const has = (start: string): boolean =>
    chains.some(({ family, table, name }) => family === base.family && table === base.table && name.startsWith(start));
  if (base.table === 'firewalld') return [`firewall-cmd --permanent --zone=trusted --change-interface=${bridge}`, 'firewall-cmd --reload'];
  if (has('ufw')) return [`ufw allow in on ${bridge}`, `ufw route allow in on ${bridge}`, `ufw route allow out on ${bridge}`];
  if (base.table !== 'filter' || base.name !== 'FORWARD')
    return ['iifname', 'oifname'].map((side) => `nft insert rule ${base.family} ${base.table} ${base.name} ${side} ${bridge} accept`);
  const [program, chain] = [base.family === 'ip6' ? 'ip6tables' : 'iptables', has('DOCKER-USER') ? 'DOCKER-USER' : 'FORWARD'];
  return [
    `${program} -I ${chain} -i ${bridge} -j ACCEPT`,
    `${program} -I ${chain} -o ${bridge} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT`,
  ];
}
