import { randomInt } from 'node:crypto';
import { Fault } from '@incus/base/fault.js';
import { ipShow } from '../../host/network/ip.js';
import type { IpLink } from '../links/interface-state.js';
import { formatCidr, networkOf, overlaps, parseCidr, parseIp, type IpFamily, type IpInterface } from './ip-address.js';

/** After this many collisions, the search for a free subnet gives up. */
const ATTEMPTS_MAX = 100;

interface IpRoute {
  readonly dst?: string;
}

/** Networks the host has addresses in or routes to. Default routes do not count: they cover everything. */
export async function usedSubnets(): Promise<IpInterface[]> {
  const [links = [], routes = []] = await ipShow(['addr show', 'route show table all']);
  const addresses = (links as readonly IpLink[]).flatMap((link) =>
    (link.addr_info ?? []).map(({ local, prefixlen }) => `${local ?? ''}/${prefixlen}`),
  );
  const targets = (routes as readonly IpRoute[]).map(({ dst = '' }) => {
    if (dst.includes('/')) return dst;
    const ip = parseIp(dst);
    return ip === undefined ? '' : `${dst}/${ip.family === 4 ? 32 : 128}`;
  });
  const subnets = [...addresses, ...targets].flatMap((text) => parseCidr(text) ?? []).map(networkOf);
  return subnets.filter(({ prefix }) => prefix > 0);
}

function candidate(family: IpFamily, random: (below: number) => number): string {
  if (family === 4) return `10.${random(255)}.${random(255)}.1/24`;
  const group = (): string => random(65535).toString(16);
  return `fd42:${group()}:${group()}:${group()}::1/64`;
}

/**
 * A random private network that overlaps none of `used`.
 *
 * Incus also pings the candidate's first and last address, for networks behind the default route. We do not:
 * it costs up to a second, and behind a gateway or proxy that answers for everything no network could be created.
 *
 * @throws Fault `internal` with Incus' message when no free one turns up.
 */
export function pickSubnet(family: IpFamily, used: readonly IpInterface[], random: (below: number) => number = randomInt): string {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const text = candidate(family, random);
    const subnet = parseCidr(text);
    if (subnet !== undefined && !used.some((other) => overlaps(subnet, other))) return formatCidr(subnet);
  }
  throw new Fault('internal', `Failed to automatically find an unused IPv${family} subnet, manual configuration required`);
}
