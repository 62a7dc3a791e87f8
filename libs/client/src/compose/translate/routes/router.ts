import type { RouteOptions } from '@incus/api/ingress/route-options.js';
import type { YamlValue } from '../../yaml-value.js';
import type { Match } from './traefik-rule.js';

export interface RoutedMatch extends Match {
  /** With which a route treats these requests as the router does. */
  readonly options?: RouteOptions;
}

/** Requests that a Compose file asks a different proxy to send to a service. */
export interface Router {
  /** Such as `Traefik router "web"`. */
  readonly title: string;
  readonly service: string;
  readonly origin: YamlValue;
  readonly matches: readonly RoutedMatch[];
  /** Undefined: the service has several. */
  readonly port: number | undefined;
  /** Routers with the same value share their requests. */
  readonly balancer: string;
  readonly priority?: number;
  /** It gets no requests by HTTPS. */
  readonly isHttpOnly?: boolean;
  /** The addresses and subnets of its only visitors. */
  readonly allow?: string | undefined;
  /** It asks for a password, of which the file has only a hash. */
  readonly login?: { readonly middleware: string; readonly user: string } | undefined;
  /** Any other protection, which a route would lack. */
  readonly restriction?: string | undefined;
  /** Any other reason why a route cannot replace it. */
  readonly obstacle?: string | undefined;
}

/** The TCP ports and ranges in `expose` and `ports`. */
export function tcpPortsOf(service: YamlValue): string[] {
  const published = service
    .get('ports')
    .items()
    .map((port) => `${port.get('target').text()}/${port.get('protocol').text()}`);
  const exposed = service.get('expose').kind === 'list' ? service.get('expose').texts() : [];
  return [...exposed, ...published].filter((port) => !/\/udp$/i.test(port)).map((port) => port.replace(/\/.*/, ''));
}

function onlyOf(ports: readonly string[], withoutAny: string): number | undefined {
  const [only = withoutAny, ...others] = new Set(ports);
  return others.length === 0 && /^\d+$/.test(only) ? Number(only) : undefined;
}

/** The only TCP port that the file gives a service, or 80 without any. @returns Undefined if it has several */
export const onlyPortOf = (service: YamlValue): number | undefined => onlyOf(tcpPortsOf(service), '80');

/** 443, unless the file gives the service only other ports besides those for plain HTTP. @returns Undefined if it has several */
export function tlsPortOf(service: YamlValue, httpPort = '80'): number | undefined {
  const ports = tcpPortsOf(service).filter((port) => port !== '80' && port !== httpPort);
  return ports.includes('443') ? 443 : onlyOf(ports, '443');
}
