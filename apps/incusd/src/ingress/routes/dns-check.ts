/** Judges where the host of a route leads. Clients may use a different resolver than the server, so the worst result is a warning. */
import { isInDomain } from '@incus/api/ingress/domains.js';
import { DEFAULT_HOST } from '@incus/api/ingress/route-config.js';
import type { RouteCheck } from '@incus/api/ingress/route.js';
import { type IngressSettings, isEveryAddress } from '@incus/api/ingress/settings.js';
import { contains, formatIp, type IpAddress, parseCidr, parseIp, sameIp } from '@incus/drivers/network/addresses/ip-address.js';
import type { DnsAnswer } from './dns-answers.js';

function inRanges(...ranges: string[]): (address: IpAddress) => boolean {
  const networks = ranges.flatMap((range) => parseCidr(range) ?? []);
  return (address) => networks.some((network) => contains(network, address));
}

const isLoopback = inRanges('127.0.0.0/8', '::1/128');
const isPrivate = inRanges('0.0.0.0/8', '10.0.0.0/8', '100.64.0.0/10', '169.254.0.0/16', '172.16.0.0/12', '192.168.0.0/16', 'fc00::/7');
const isPublic = (address: IpAddress): boolean => !isLoopback(address) && !isPrivate(address);
const parsed = (texts: readonly string[]): IpAddress[] => texts.flatMap((text) => parseIp(text) ?? []);
const listed = (addresses: readonly IpAddress[]): string => addresses.slice(0, 4).map(formatIp).join(', ');
const warning = (message: string, ...labels: string[]): RouteCheck => ({
  status: 'warning',
  message,
  x_actions: labels.map((label) => ({ label })),
});

/** Undefined for a name that clients resolve by themselves. */
export const nameToLookUp = (host: string): string | undefined =>
  host === DEFAULT_HOST || isInDomain(host, 'localhost') ? undefined : host.replace('*', 'incus-dns-check');

/** Where the proxy answers, the best target for a record first. @param ofServers The known addresses of all servers. */
export function proxyAddresses(settings: IngressSettings | undefined, ofServers: readonly string[]): IpAddress[] {
  if (settings === undefined) return [];
  const { addresses, floatingAddress = '' } = settings;
  const bound = addresses.some(isEveryAddress)
    ? parsed([...ofServers, '127.0.0.1', '::1']).filter(({ family }) => family === 4 || addresses.includes('::'))
    : parsed(addresses);
  return [...parsed([floatingAddress]), ...bound.sort((a, b) => a.family - b.family || Number(isPublic(b)) - Number(isPublic(a)))];
}

/** @param own From {@link proxyAddresses}. */
export function dnsCheck(host: string, answer: DnsAnswer | undefined, own: readonly IpAddress[]): RouteCheck {
  if (host === DEFAULT_HOST) return { status: 'ok', message: 'It takes each name that leads to the proxy and has no other route' };
  if (nameToLookUp(host) === undefined) return localhostCheck(host, own);
  if (answer === undefined) return { status: 'pending', message: `The DNS lookup of ${host} is running` };
  if (answer === 'silent')
    return warning(
      `The server's resolver gave no answer for ${host}`,
      'Check the name servers of the domain, and /etc/resolv.conf of the server',
    );
  const point = `Point the DNS record of ${host} to ${targetOf(own)}`;
  const found = parsed(answer);
  if (found.length === 0) return warning(`${host} does not resolve on the server`, point);
  const foreign = found.filter((address) => !own.some((one) => sameIp(one, address)));
  if (foreign.length === 0 || own.length === 0) return { status: 'ok', message: `${host} resolves to ${listed(found)}` };
  const mayBeNat = (address: IpAddress): boolean =>
    isPublic(address) && !own.some((one) => isPublic(one) && (one.family === 4 || address.family === 6));
  const resolves = `${host} resolves to ${listed(foreign)}`;
  if (foreign.every(mayBeNat))
    return { status: 'ok', message: `${resolves}. A router or CDN there must forward to the proxy, which is not tested` };
  return warning(`${resolves}, which is not a known address of the proxy`, `${point}, unless a CDN or load balancer is in front`);
}

function targetOf([best]: readonly IpAddress[]): string {
  if (best === undefined) return 'the server';
  return isPublic(best) ? formatIp(best) : `${formatIp(best)}, or to a router that forwards there`;
}

function localhostCheck(host: string, own: readonly IpAddress[]): RouteCheck {
  if (own.length === 0 || own.some(isLoopback))
    return { status: 'ok', message: `${host} needs no record, because it leads each client to itself` };
  return warning(
    `${host} leads to 127.0.0.1, where the proxy does not listen`,
    'Use a different host, or add 127.0.0.1 to ingress.address',
  );
}
