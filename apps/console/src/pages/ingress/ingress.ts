import type { UseQueryResult } from '@tanstack/react-query';
import { GRANTS_KEY, parseDomains } from '@incus/api/ingress/domains.js';
import { routesOf, type RouteSpec, withRoutes } from '@incus/api/ingress/route-config.js';
import { namingRemovedLocks } from '@incus/api/ingress/route-locks.js';
import type { Route } from '@incus/api/ingress/route.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { Project } from '@incus/api/projects/project.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { appendQuery, path } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import { useApi } from '../../api/queries.js';
import { update } from '../../api/requests.js';

/** In place of an instance's name: the server, which has routes too. */
export const SERVER = '';

/** Checks change without an event. @param project Undefined: all projects. */
export const useRoutes = (project: string | undefined, instance?: string): UseQueryResult<Route[]> =>
  useApi(appendQuery('/1.0/x-routes', project === undefined ? { 'all-projects': true } : { project, instance }), { everyMs: 3000 });

interface Holder {
  readonly config: ConfigMap;
}

const urlOf = (project: string, instance: string): string =>
  instance === SERVER ? '/1.0' : appendQuery(path`/1.0/instances/${instance}`, { project });

/** As they are stored: without defaults, and with the hashes of passwords. */
export const readRoutes = async (project: string, instance: string): Promise<RouteSpec[]> =>
  routesOf((await client.get<Holder>(urlOf(project, instance))).value.config);

export const changeRoutes = (project: string, instance: string, change: (routes: RouteSpec[]) => RouteSpec[]): Promise<void> =>
  update<Holder>(urlOf(project, instance), (current) => ({
    ...(instance !== SERVER && current),
    config: namingRemovedLocks(withRoutes(current.config, change(routesOf(current.config))), current.config),
  }));

/** The instances that have a route, or {@link SERVER}. @param among Undefined: all. */
export const holdersOf = ({ backends }: Route, among: readonly string[] | undefined): string[] =>
  backends.map(({ instance }) => instance).filter((instance) => among?.includes(instance) ?? true);

export const holderNames = (holders: readonly string[]): string => holders.map((one) => (one === SERVER ? 'the server' : one)).join(', ');

export const useProject = (name: string): Project | undefined => useApi<Project>(path`/1.0/projects/${name}`).data;

/** Which hosts a project may use. */
export function grantText({ config }: Project): string {
  const domains = parseDomains(config[GRANTS_KEY]).join(', ');
  if (!isRestrictedProject(config)) return `This project may use any free host.${domains && ` Reserved for it: ${domains}.`}`;
  return domains === '' ? 'An administrator must first grant this project a domain.' : `Hosts must be in ${domains}.`;
}
