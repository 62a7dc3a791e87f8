import { routeName, routesOf, type RouteSpec, withRoutes } from '@incus/api/ingress/route-config.js';
import { type KeptRouteLock, namingRemovedLocks, ROUTE_LOCKS_EXTENSION } from '@incus/api/ingress/route-locks.js';
import { ROUTE_OPTIONS_EXTENSION, type RouteOptions, withHashes } from '@incus/api/ingress/route-options.js';
import { type Route, type RouteLogEntry, ROUTES_EXTENSION } from '@incus/api/ingress/route.js';
import type { Server } from '@incus/api/server/server.js';
import { type DefaultPort, parseTypedRoute } from '../typed-route.js';
import { quote } from '@incus/api/values/go-text.js';
import type { IncusClient } from '../incus-client.js';
import type { CallSignal } from './collection.js';
import { Instances } from './instances.js';

export interface RouteListOptions extends CallSignal {
  readonly allProjects?: boolean | undefined;
  /** Only the routes that lead to this instance. */
  readonly instance?: string | undefined;
  /** `HOST[/PATH]`. Only the routes of that host and of its wildcard. The answer waits for their check `request`. */
  readonly route?: string | undefined;
}

export interface RouteChange extends CallSignal {
  /** The route keeps its other options. An empty value removes one. Passwords are stored as hashes. */
  readonly options?: RouteOptions | undefined;
}

type Edit = (routes: Map<string, RouteSpec>) => void;

/** The host names at which instances answer by HTTPS. The empty name of an instance stands for the server, which has routes too. */
export class Routes {
  constructor(private readonly client: IncusClient) {}

  /** With the status of proxy, DNS, certificate and backends. */
  async list({ allProjects, instance, route, signal }: RouteListOptions = {}): Promise<Route[]> {
    await this.client.requireExtension(ROUTES_EXTENSION);
    const query = { 'all-projects': allProjects ? 'true' : undefined, instance, route };
    return (await this.client.get<Route[]>('/1.0/x-routes', { query, signal })).value;
  }

  /** The latest requests, the oldest first. @param route `HOST[/PATH]` */
  async log(route: string, { limit, signal }: CallSignal & { readonly limit?: number | undefined } = {}): Promise<RouteLogEntry[]> {
    await this.client.requireExtension(ROUTE_OPTIONS_EXTENSION);
    const query = { route: routeName(requireRoute(route)), limit: limit?.toString() };
    return (await this.client.get<RouteLogEntry[]>('/1.0/x-route-log', { query, signal })).value;
  }

  /** @param route `HOST[/PATH][:PORT]`. If the instance has this host and path already, the port changes. */
  async add(instance: string, route: string, { options = {}, ...call }: RouteChange = {}): Promise<void> {
    const added = requireRoute(route);
    if (Object.keys(options).length > 0) await this.client.requireExtension(ROUTE_OPTIONS_EXTENSION);
    const changed = await withHashes(options, routeName(added));
    await this.change(instance, call, (routes) =>
      routes.set(routeName(added), { ...added, options: { ...routes.get(routeName(added))?.options, ...changed } }),
    );
  }

  /** @param route `HOST[/PATH]` */
  async remove(instance: string, route: string, options?: CallSignal): Promise<void> {
    const name = routeName(requireRoute(route));
    await this.change(instance, options, (routes) => {
      if (routes.delete(name)) return;
      const owner = instance === '' ? 'The server' : `Instance ${quote(instance)}`;
      throw new Error(`${owner} has no route ${quote(name)}. It has ${[...routes.keys()].join(', ') || 'none'}`);
    });
  }

  /** The passwords and allowed addresses of names that have no route. The next route of such a name gets them. */
  async keptLocks({ allProjects, signal }: Pick<RouteListOptions, 'allProjects' | 'signal'> = {}): Promise<KeptRouteLock[]> {
    await this.client.requireExtension(ROUTE_LOCKS_EXTENSION);
    const query = { 'all-projects': allProjects ? 'true' : undefined };
    return (await this.client.get<KeptRouteLock[]>('/1.0/x-route-locks', { query, signal })).value;
  }

  /** @param name `HOST[/PATH]` */
  async removeKeptLock(name: string, { signal }: CallSignal = {}): Promise<void> {
    await this.client.requireExtension(ROUTE_LOCKS_EXTENSION);
    await this.client.delete('/1.0/x-route-locks', { query: { route: routeName(requireRoute(name)) }, signal });
  }

  private async change(instance: string, options: CallSignal | undefined, edit: Edit): Promise<void> {
    await this.client.requireExtension(instance === '' ? ROUTE_OPTIONS_EXTENSION : ROUTES_EXTENSION);
    const edited = (config: Readonly<Record<string, string>>): Record<string, string> => {
      const routes = new Map(routesOf(config).map((route) => [routeName(route), route]));
      edit(routes);
      return namingRemovedLocks(withRoutes(config, [...routes.values()]), config);
    };
    if (instance !== '') {
      await new Instances(this.client).update(instance, (current) => ({ ...current, config: edited(current.config) }), options);
      return;
    }
    const { value, etag } = await this.client.get<Server>('/1.0', options);
    await this.client.put('/1.0', { config: edited(value.config ?? {}) }, { ...options, etag });
  }
}

export function requireRoute(text: string, defaultPort?: DefaultPort): RouteSpec {
  const route = parseTypedRoute(text, defaultPort);
  if (typeof route === 'string') throw new Error(route);
  return route;
}
