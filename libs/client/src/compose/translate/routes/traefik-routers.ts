/** The routers in the Traefik labels of a Compose file. */
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../../yaml-value.js';
import { given } from '../known-keys.js';
import { onlyPortOf, type RoutedMatch, type Router, tlsPortOf } from './router.js';
import { TraefikMiddleware } from './traefik-middleware.js';
import { TraefikOptions } from './traefik-options.js';
import { TraefikProxy } from './traefik-proxy.js';
import { parseRule } from './traefik-rule.js';

/** Any other option may restrict access, as `tls.options` does with client certificates. */
const ROUTER_OPTION =
  /^(rule|rulesyntax|entrypoints|middlewares|service|priority|tls|tls\.certresolver|tls\.domains\[.*|observability\..*)$/;
const TCP_ROUTER_OPTION = /^(rule|rulesyntax|entrypoints|middlewares|service|priority|tls|tls\.passthrough)$/;
const SERVICE_OPTIONS = {
  http: /^loadbalancer\.(server\.(port|scheme)|passhostheader|(healthcheck|responseforwarding)\..*)$/,
  tcp: /^loadbalancer\.(server\.port|proxyprotocol\.version|terminationdelay)$/,
};

type Protocol = keyof typeof SERVICE_OPTIONS;

interface Labelled {
  readonly key: string;
  readonly service: YamlValue;
  readonly labels: TraefikOptions;
}

export function traefikRouters(services: ReadonlyMap<string, YamlValue>): Router[] {
  const all = [...services].map(([key, service]): Labelled => {
    const labels = new TraefikOptions(Object.entries(service.get('labels').textMap()));
    return { key, service, labels: labels.below('traefik') };
  });
  if (all.every(({ labels }) => labels.keys.length === 0)) return [];
  const proxy = new TraefikProxy([...services.values()]);
  return all
    .filter(({ labels }) => proxy.reads(labels))
    .flatMap((one) => [...httpRouters(one, all, proxy), ...tcpRouters(one, all, proxy)]);
}

const unknownOption = (options: TraefikOptions, known: RegExp): string | undefined => options.keys.find((key) => !known.test(key));

function middlewareOf(router: TraefikOptions, protocol: Protocol, all: readonly Labelled[]): TraefikMiddleware {
  const definitions = all.map(({ labels }) => labels.below(`${protocol}.middlewares`));
  return new TraefikMiddleware(router.references('middlewares'), definitions);
}

function httpRouters(owner: Labelled, all: readonly Labelled[], proxy: TraefikProxy): Router[] {
  const routers = owner.labels.below('http.routers');
  return routers.names.flatMap((name): Router[] => {
    const options = routers.below(name);
    const middleware = middlewareOf(options, 'http', all);
    const entrypoints = options.references('entrypoints');
    const unknown = unknownOption(options, ROUTER_OPTION);
    const own = middleware.restriction ?? (unknown && `it has the option ${quote(unknown)}`);
    const isHttpOnly = entrypoints.length > 0 && entrypoints.every((one) => one === 'web' || one === 'http');
    // It only redirects to HTTPS, as every route does.
    if (own === undefined && middleware.redirectsToHttps && isHttpOnly) return [];
    const { backend, ...service } = httpBackendOf(owner, options);
    const obstacles: string[] = [];
    const matches = parseRule(options.get('rule')).flatMap((match): RoutedMatch[] => {
      const found = middleware.optionsFor(match, isHttpOnly ? 'http' : 'https');
      if (typeof found === 'string') obstacles.push(found);
      const { redirect, ...others } = typeof found === 'string' ? {} : found;
      const isToItself = redirect === `${match.host}${match.path.replace(/\/$/, '')}`;
      if (redirect !== undefined && !isToItself) return [{ ...match, options: { ...others, redirect } }];
      if (isToItself && isHttpOnly) return [];
      if (service.obstacle !== undefined) obstacles.push(service.obstacle);
      return [{ ...match, options: { ...others, ...given({ backend }) } }];
    });
    const router = {
      title: `Traefik router ${quote(name)}`,
      service: owner.key,
      origin: owner.service.get('labels'),
      matches,
      priority: Number(options.get('priority')) || options.get('rule').length,
      isHttpOnly,
      allow: middleware.allow,
      login: middleware.login,
      restriction: own ?? proxy.restrictionOf(entrypoints),
    };
    return [{ ...router, ...service, obstacle: obstacles[0] }];
  });
}

/** A router that names no Traefik service gets the only one of its container. */
function serviceOf({ key, labels }: Labelled, router: TraefikOptions, protocol: Protocol) {
  const defined = labels.below(`${protocol}.services`);
  const [name = '', ...others] = router.get('service') === '' ? defined.names : router.references('service');
  const options = defined.below(name);
  const unknown = unknownOption(options, SERVICE_OPTIONS[protocol]);
  const obstacle = [
    others.length > 0 && 'it does not choose among several Traefik services',
    name !== '' && options.keys.length === 0 && `these labels do not define its service ${quote(name)}`,
    unknown !== undefined && `its service has the option ${quote(unknown)}`,
  ].find((text) => text !== false);
  const port = options.get('loadbalancer.server.port');
  return { options, obstacle, port: port === '' ? undefined : Number(port), balancer: name || `service/${key}` };
}

function httpBackendOf(owner: Labelled, router: TraefikOptions): Pick<Router, 'port' | 'balancer' | 'obstacle'> & { backend?: string } {
  const { options, obstacle, port, balancer } = serviceOf(owner, router, 'http');
  const scheme = options.get('loadbalancer.server.scheme').toLowerCase() || 'http';
  const service = { port: port ?? (scheme === 'https' ? tlsPortOf(owner.service) : onlyPortOf(owner.service)), balancer };
  if (obstacle !== undefined) return { ...service, obstacle };
  if (options.isOff('loadbalancer.passhostheader')) return { ...service, obstacle: 'its service does not take the Host header' };
  if (scheme === 'https' || scheme === 'h2c') return { ...service, backend: scheme };
  return scheme === 'http' ? service : { ...service, obstacle: `its service speaks ${quote(scheme)}, not HTTP` };
}

function tcpRouters(owner: Labelled, all: readonly Labelled[], proxy: TraefikProxy): Router[] {
  const routers = owner.labels.below('tcp.routers');
  return routers.names.map((name) => {
    const options = routers.below(name);
    const { allow, login, restriction } = middlewareOf(options, 'tcp', all);
    const unknown = unknownOption(options, TCP_ROUTER_OPTION);
    const service = serviceOf(owner, options, 'tcp');
    const version = service.options.get('loadbalancer.proxyprotocol.version');
    const rule = parseRule(options.get('rule'));
    const isPassed = options.isOn('tls.passthrough') && rule.every(({ host }) => host !== '');
    const routeOptions = given({ allow, passthrough: 'true', proxy_protocol: version === '2' && 'true' });
    const obstacle = service.obstacle ?? (['', '2'].includes(version) ? undefined : 'a route sends only version 2 of the PROXY protocol');
    const router = {
      title: `Traefik TCP router ${quote(name)}`,
      service: owner.key,
      origin: owner.service.get('labels'),
      // One for all hosts, as for SSH, takes no requests from HTTP routers.
      matches: rule.filter(({ host }) => host !== '').map((match) => ({ ...match, options: routeOptions })),
      port: service.port ?? tlsPortOf(owner.service),
      balancer: `tcp/${service.balancer}`,
    };
    if (!isPassed) return { ...router, obstacle: 'a route passes only TLS through, by its host name. Publish its port under "ports"' };
    const own = restriction ?? (unknown && `it has the option ${quote(unknown)}`);
    return { ...router, allow, login, obstacle, restriction: own ?? proxy.restrictionOf(options.references('entrypoints')) };
  });
}
