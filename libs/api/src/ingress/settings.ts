/** The server keys of the proxy. */
import type { ConfigMap } from '../values/config-map.js';
import { isTrue, quote } from '../values/go-text.js';
import { type Check, isIp, listOf } from '../values/value-checks.js';
import type { RouteSpec } from './route-config.js';
import { isAddressOrSubnet } from './route-options.js';
import { listItemsOf } from './value-parts.js';

export interface IngressSettings {
  /** `0.0.0.0`, `::` for both families, or single addresses. Empty if there is only the floating address. */
  readonly addresses: readonly string[];
  readonly floatingAddress: string | undefined;
  readonly httpPort: number;
  readonly httpsPort: number;
  /** Where visitors reach these two, if a router in front has other ports. */
  readonly publicHttpPort?: number;
  readonly publicHttpsPort?: number;
  /** The addresses and subnets of proxies in front, which name their visitors. */
  readonly trustedProxies?: readonly string[];
  /** They do that by the PROXY protocol, and not by headers. */
  readonly proxyProtocol?: boolean;
}

const TRUSTED_MAX = 200;

export const isEveryAddress = (address: string): boolean => address === '0.0.0.0' || address === '::';

const addressesIn = (value = ''): string[] => [...new Set(listItemsOf(value))];

export const trustedProxiesError: Check = (value) => {
  const items = listItemsOf(value);
  if (items.length > TRUSTED_MAX) return `At most ${TRUSTED_MAX} addresses and subnets are allowed`;
  const wrong = items.find((item) => !isAddressOrSubnet(item));
  if (wrong !== undefined) return `${quote(wrong)} is not an address or a subnet`;
  return items.some((item) => /\/0+$/.test(item)) ? 'If all addresses were trusted, every visitor could claim any address' : undefined;
};

export const ingressAddressError: Check = (value) => {
  const error = listOf(isIp)(value);
  if (error !== undefined) return `${error}. The ports are in ingress.http_port and ingress.https_port`;
  const addresses = addressesIn(value);
  return addresses.length > 1 && addresses.some(isEveryAddress) ? '0.0.0.0 and :: cannot be listed with other addresses' : undefined;
};

/** @param config Of the server. @returns Undefined while the proxy is off. */
export function ingressSettings(config: ConfigMap): IngressSettings | undefined {
  const addresses = addressesIn(config['ingress.address']);
  const floatingAddress = config['ingress.floating_address'] || undefined;
  if (addresses.length === 0 && floatingAddress === undefined) return undefined;
  return {
    addresses,
    floatingAddress,
    httpPort: Number(config['ingress.http_port'] || 80),
    httpsPort: Number(config['ingress.https_port'] || 443),
    ...(config['ingress.public_http_port'] && { publicHttpPort: Number(config['ingress.public_http_port']) }),
    ...(config['ingress.public_https_port'] && { publicHttpsPort: Number(config['ingress.public_https_port']) }),
    ...(config['ingress.trusted_proxies'] && { trustedProxies: addressesIn(config['ingress.trusted_proxies']) }),
    ...(isTrue(config['ingress.proxy_protocol']) && { proxyProtocol: true }),
  };
}

export function routeUrl({ host, path }: Omit<RouteSpec, 'port'>, settings: IngressSettings | undefined): string {
  const port = settings?.publicHttpsPort ?? settings?.httpsPort ?? 443;
  return `https://${host}${port === 443 ? '' : `:${port}`}${path === '/' ? '' : path}`;
}
