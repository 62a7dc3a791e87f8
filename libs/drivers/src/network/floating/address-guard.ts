/** Firewall rules that keep the host's own services away from a floating address. */
import { joinHostPort } from '@incus/base/host-port.js';
import { chain, dropChains, NFT_TABLE } from '../firewall/nft-network.js';
import { ownRules } from '../firewall/own-rules.js';
import { familyOf, formatIp, parseIp } from '../addresses/ip-address.js';

const ipWord = (address: string): 'ip' | 'ip6' => (address.includes(':') ? 'ip6' : 'ip');

/** For each family among the addresses, its word in rules and its addresses as a set. */
export const setsOf = (addresses: readonly string[]): (readonly [ip: 'ip' | 'ip6', set: string])[] =>
  (['ip', 'ip6'] as const).flatMap((ip) => {
    const own = addresses.filter((address) => ipWord(address) === ip);
    return own.length === 0 ? [] : [[ip, `{ ${own.join(', ')} }`] as const];
  });

export const guardChains = (name: string): string[] => ['lstprert', 'lstout', 'lstin'].map((prefix) => `${prefix}.${name}`);

/**
 * Chains that apply `dnat` to new connections, and drop all others to the addresses. The holder answers pings.
 * They come before the DNAT of other programs, such as Docker, which publishes ports on every address of the host.
 * @param accepted Rules for what the host itself serves on the addresses.
 */
export function guardedDnat(
  name: string,
  addresses: readonly string[],
  dnat: readonly string[],
  accepted: readonly string[] = [],
): string[] {
  const [prerouting = '', output = '', input = ''] = guardChains(name);
  const ping = { ip: 'icmp type echo-request', ip6: 'icmpv6 type { echo-request, nd-neighbor-solicit, nd-neighbor-advert }' };
  const guard = setsOf(addresses).flatMap(([ip, set]) => [
    `${ip} daddr ${set} ${ping[ip]} fib daddr type local accept`,
    `${ip} daddr ${set} drop`,
  ]);
  return [
    ...chain(prerouting, 'nat hook prerouting priority -110', [...dnat, ...accepted, ...guard]),
    ...chain(output, 'nat hook output priority -110', dnat),
    // Untracked packets pass no NAT chain.
    ...chain(input, 'filter hook input priority -10', ['ct direction reply accept', 'ct state related accept', ...accepted, ...guard]),
  ];
}

/** The API on a floating address. */
export interface ApiRoute {
  readonly address: string;
  /** The address that the daemon listens on. Undefined if it listens on all. */
  readonly host: string | undefined;
  readonly port: number;
}

/** Undefined if the daemon does not listen for other hosts in the family of the address. @param listener A host name is not supported. */
export function apiRoute(address: string, { host, port }: { readonly host: string; readonly port: number }): ApiRoute | undefined {
  const family = familyOf(address);
  if (host === '' || host === '::' || (host === '0.0.0.0' && family === 4)) return { address, host: undefined, port };
  const own = parseIp(host);
  return own?.family === family && !/^(127\.|::1$)/.test(formatIp(own)) ? { address, host: formatIp(own), port } : undefined;
}

/** No interface has a name this long. */
const API = 'api.floating.address';
const OWNER = 'the floating address of the API';

function apiRuleset(route: ApiRoute | undefined): string {
  const lines = dropChains('inet', guardChains(API));
  if (route !== undefined) {
    const { address, host, port } = route;
    const match = `${ipWord(address)} daddr ${address} tcp dport ${port}`;
    const dnat = host === undefined ? [] : [`${match} dnat ${ipWord(address)} to ${joinHostPort(host, port)}`];
    lines.push(`table inet ${NFT_TABLE} {`, ...guardedDnat(API, [address], dnat, [`${match} accept`]), '}');
  }
  return `${lines.join('\n')}\n`;
}

/** @param route Undefined removes the rules. @throws Fault */
export const writeApiRules = (route: ApiRoute | undefined): Promise<void> =>
  route === undefined ? ownRules.remove([OWNER], apiRuleset(route)) : ownRules.write({ owner: OWNER, script: apiRuleset(route) });
