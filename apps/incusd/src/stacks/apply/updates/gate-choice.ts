/** Which routes stay open during an update, because its trial would fail without them (decision 138). */
import { coversHost, routesOf } from '@incus/api/ingress/route-config.js';
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Gate } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { withDependents } from './dependencies.js';

const hostsIn = (text: string): string[] =>
  [...text.toLowerCase().matchAll(/\/\/(?:[^\s/@]*@)?([a-z0-9.-]+)/g)].map(([, host = '']) => host);

/** @param wanted The instances of the files. @returns Undefined without names. */
export function gateOf(names: readonly string[], services: readonly Service[], wanted: readonly ApplyObject[]): Gate | undefined {
  if (names.length === 0) return undefined;
  const graph = [...services.map(({ object }) => object), ...wanted];
  const configOf = (name: string): ConfigMap => ({
    ...services.find(({ object }) => object.name === name)?.instance.expandedConfig,
    ...wanted.find((one) => one.name === name)?.config,
  });
  const checks = graph.map(({ name }) => configOf(name)['healthcheck.command'] ?? '');
  const isNeeded = (name: string): boolean => {
    const own = configOf(name);
    const routes = routesOf(own);
    if (routes.length === 0) return false;
    // A variable that the service has too is its public address, which its workers put into links.
    const variables = withDependents(graph, [name])
      .flatMap((other) => Object.entries(configOf(other)))
      .flatMap(([key, value]) => (key.startsWith('environment.') && own[key] !== value ? value : []));
    return [...checks, ...variables].flatMap(hostsIn).some((host) => routes.some((route) => coversHost(route.host, host)));
  };
  return { names, withOpenRoutes: names.filter(isNeeded) };
}
