import type { ApplyCondition } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import type { YamlValue } from '../yaml-value.js';
import { oneOf, requireKnownKeys } from './known-keys.js';
import { serviceOfContainer, servicesOf, type Stack } from './stack.js';

export interface Dependency {
  readonly condition: ApplyCondition;
  /** Whether an update of that service restarts this one. */
  readonly restarts: boolean;
}

const CONDITIONS: Readonly<Record<string, ApplyCondition>> = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
};

/** The service whose network namespace this one shares. */
export function networkOwnerOf(service: YamlValue, stack: Stack): string | undefined {
  const [kind, name = ''] = service.get('network_mode').text().split(':');
  return kind === 'service' ? name : kind === 'container' ? serviceOfContainer(stack, name) : undefined;
}

/** An entry of `volumes_from`. */
export function volumeOwnerOf(entry: YamlValue, stack: Stack): { readonly key: string; readonly isReadOnly: boolean } {
  const [, container, name = '', mode] = /^(container:)?([^:]+)(?::(ro|rw))?$/.exec(entry.text()) ?? entry.fail('expected SERVICE[:ro]');
  const key = container === undefined ? name : serviceOfContainer(stack, name);
  return {
    key: key ?? entry.fail(`${quote(name)} is not a service of this file. Mount its volumes as external ones`),
    isReadOnly: mode === 'ro',
  };
}

/** By service. `links`, `volumes_from` and `network_mode` imply a dependency. @throws Error */
export function dependenciesOf(service: YamlValue, stack: Stack): ReadonlyMap<string, Dependency> {
  const found = new Map<string, Dependency>();
  const add = (at: YamlValue, key: string, dependency: Dependency): void => {
    if (stack.inactiveServices.has(key))
      at.fail(`the service ${quote(key)} is in no active profile. Add --profile with one of its profiles`);
    if (!servicesOf(stack).has(key)) at.fail(`there is no service ${quote(key)}`);
    found.set(key, dependency);
  };
  const owner = networkOwnerOf(service, stack);
  for (const entry of service.get('volumes_from').items())
    add(entry, volumeOwnerOf(entry, stack).key, { condition: 'started', restarts: false });
  for (const link of service.get('links').items()) add(link, link.text().replace(/:.*/, ''), { condition: 'started', restarts: true });
  for (const [key, entry] of service.get('depends_on').entries()) {
    requireKnownKeys(entry, ['condition', 'restart', 'required']);
    const condition = CONDITIONS[oneOf(entry.get('condition'), Object.keys(CONDITIONS))] ?? 'started';
    const restarts = entry.get('restart').flag();
    if (entry.get('required').flag(true) || servicesOf(stack).has(key)) add(entry, key, { condition, restarts });
  }
  // A restart of the owner replaces the namespace.
  if (owner !== undefined) add(service.get('network_mode'), owner, { condition: found.get(owner)?.condition ?? 'started', restarts: true });
  return found;
}

/** The length of the longest chain of dependencies of each service. The server reports circles. */
export function depthsOf(dependencies: ReadonlyMap<string, ReadonlyMap<string, Dependency>>): ReadonlyMap<string, number> {
  const depths = new Map<string, number>();
  const depthOf = (key: string): number => {
    if (!depths.has(key))
      depths.set(key, 0).set(key, Math.max(0, ...[...(dependencies.get(key)?.keys() ?? [])].map((name) => depthOf(name) + 1)));
    return depths.get(key)!;
  };
  for (const key of dependencies.keys()) depthOf(key);
  return depths;
}
