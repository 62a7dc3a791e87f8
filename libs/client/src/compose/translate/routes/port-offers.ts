/** The routes that replace published ports which the proxy has (decision 140). */
import { isInDomain, isPrivateName } from '@incus/api/ingress/domains.js';
import { DEFAULT_HOST, hostNameError, isPassthrough, type RouteSpec } from '@incus/api/ingress/route-config.js';
import { isEveryAddress } from '@incus/api/ingress/settings.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { RouteOffer } from '../../described.js';
import type { YamlValue } from '../../yaml-value.js';
import { given } from '../known-keys.js';
import type { Stack } from '../stack.js';
import { isProtected, overlaps } from './offers.js';
import type { Router } from './router.js';

const LOOPBACK = /^(127\.|::1$)/;
const PRIVATE = /^(10\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|169\.254\.|f[cd]\w\w:|fe80:)/i;
/** Variables that name the application's own host. With any prefix, they could name that of a different one. */
const HOST_VARIABLE =
  /^(VIRTUAL_HOST|SERVER_NAME|DOMAIN|DOMAIN_NAME|FQDN|ALLOWED_HOSTS|TRUSTED_DOMAINS|((APP|BASE|SITE|PUBLIC|ROOT|EXTERNAL)_)?URL)$/;

interface Published {
  readonly port: number;
  readonly target: number;
  readonly devices: readonly string[];
  /** Undefined: all visitors. */
  readonly allow: string | undefined;
}

/** A port on a private address was not meant for the internet. */
function visitorsAt(addresses: readonly string[]): string | undefined {
  if (addresses.every((address) => LOOPBACK.test(address))) return '127.0.0.0/8,::1';
  return addresses.every((address) => LOOPBACK.test(address) || PRIVATE.test(address)) ? 'private' : undefined;
}

/** @returns Undefined unless the service has this port on an address of the proxy, for one port of its own */
function publishedAt(devices: DevicesMap, port: number, proxyAddresses: readonly string[]): Published | undefined {
  const taken = Object.entries(devices).flatMap(([name, { type, listen = '', connect = '' }]) => {
    const [, address = '', digits] = /^tcp:\[?(.+?)\]?:(\d+)$/.exec(listen) ?? [];
    const isTaken =
      isEveryAddress(address) ||
      proxyAddresses.some((one) => one === address || one === '::' || (one === '0.0.0.0' && !address.includes(':')));
    return type === 'proxy' && name.startsWith('tcp-') && Number(digits) === port && isTaken ? [{ name, address, connect }] : [];
  });
  const [connect, ...others] = new Set(taken.map((one) => one.connect));
  const target = Number(connect?.split(':').at(-1));
  if (!Number.isInteger(target) || others.length > 0) return undefined;
  return { port, target, devices: taken.map(({ name }) => name), allow: visitorsAt(taken.map(({ address }) => address)) };
}

function defaultRoute(tls: Published, plain: Published | undefined): RouteOffer {
  return {
    host: DEFAULT_HOST,
    path: '/',
    port: tls.target,
    options: given({ allow: tls.allow, passthrough: 'true', http_port: plain && String(plain.target) }),
    source: plain === undefined ? `the published port ${tls.port}` : `the published ports ${plain.port} and ${tls.port}`,
    replaces: [...tls.devices, ...(plain?.devices ?? [])],
    difference:
      'The service keeps its own certificates, and gets all host names that have no other route. ' +
      "It sees the proxy's address instead of the visitor's in TLS connections",
  };
}

function hostInVariables(key: string, service: YamlValue, stack: Stack): string | undefined {
  const own = [key, stack.name].map((name) => `${name.toUpperCase().replace(/\W/g, '_')}_`);
  const unprefixed = (name: string): string => name.slice(own.find((prefix) => name.startsWith(prefix))?.length ?? 0);
  return Object.entries(service.get('environment').textMap())
    .filter(([name]) => [name, unprefixed(name)].some((one) => HOST_VARIABLE.test(one)))
    .map(([, value]) => /^(?:https?:\/\/)?([a-z\d.-]+)(?:[\s,/]|$)/i.exec(value)?.[1]?.toLowerCase() ?? '')
    .find((host) => host.includes('.') && hostNameError(host) === undefined);
}

function localName({ name }: Stack): string {
  const host = `${name
    .toLowerCase()
    .replace(/[^a-z\d]+/g, '-')
    .replace(/^-|-$/g, '')}.localhost`;
  return hostNameError(host) === undefined ? host : 'stack.localhost';
}

function differenceOf({ host, port }: RouteSpec): string {
  const other = `For a different name, replace the port in the file by x-incus: { routes: { route: "HOST:${port}", plain_http: true } }`;
  if (isInDomain(host, 'localhost')) return `The file names no host, and this one works only on the server itself. ${other}`;
  const visitors = isPrivateName(host, []) ? ' By default, a private name takes only visitors with private addresses.' : '';
  return `The service answers only at this name, by HTTP and HTTPS, and not at the server's address.${visitors} ${other}`;
}

interface Publisher {
  readonly key: string;
  readonly service: YamlValue;
  readonly devices: DevicesMap;
  /** What its labels and Coolify's variables offer. */
  readonly offers: readonly RouteOffer[];
}

/** A port alone has no host name, and a route for plain HTTP needs one. */
function namedRoutes(plain: Published, { key, service, offers }: Publisher, routers: readonly Router[], stack: Stack): RouteOffer[] {
  const replacing = (route: RouteSpec, source: string): RouteOffer => ({
    ...route,
    options: { ...route.options, plain_http: 'true' },
    source,
    replaces: plain.devices,
    difference: differenceOf(route),
  });
  const source = `the published port ${plain.port}`;
  const labelled = offers.filter((offer) => plain.allow === undefined && offer.port === plain.target && !isPassthrough(offer));
  if (labelled.length > 0) return labelled.map((offer) => replacing(offer, `${offer.source} and ${source}`));
  const routeAt = (host: string): RouteSpec => ({ host, path: '/', port: plain.target });
  const named = hostInVariables(key, service, stack);
  const isFree = (host: string): boolean =>
    !offers.some((offer) => offer.host === host) && !routers.some((router) => isProtected(router) && overlaps(router, routeAt(host)));
  if (named !== undefined && isFree(named)) return [replacing({ ...routeAt(named), options: given({ allow: plain.allow }) }, source)];
  return offers.some(({ host }) => host === localName(stack)) ? [] : [replacing(routeAt(localName(stack)), source)];
}

/** An offer with the name of one in `publisher.offers` takes its place. */
export function portOffers(publisher: Publisher, routers: readonly Router[], stack: Stack): RouteOffer[] {
  const { proxy } = stack.layout;
  if (proxy === undefined) return [];
  const plain = publishedAt(publisher.devices, proxy.http_port, proxy.addresses);
  const tls = publishedAt(publisher.devices, proxy.https_port, proxy.addresses);
  const isJoined = tls !== undefined && tls.allow === plain?.allow;
  return [
    ...(tls === undefined ? [] : [defaultRoute(tls, isJoined ? plain : undefined)]),
    ...(plain === undefined || isJoined ? [] : namedRoutes(plain, publisher, routers, stack)),
  ];
}
