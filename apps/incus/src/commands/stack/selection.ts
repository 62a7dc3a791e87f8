/** The part of a Compose file that some of its services need. */
import type { ApplyObject } from '@incus/api/server/apply.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import type { Described } from '@incus/client/compose/described.js';
import { namedService } from './named-stack.js';

const servicesIn = (all: readonly Described[]): Described[] => all.filter(({ object }) => object.kind === 'instance');

export const serviceName = ({ object }: Described): string => object.config[SERVICE_KEY] ?? object.name;

/** @throws Error that lists the services */
export function describedService(all: readonly Described[], name: string): Described {
  const named = servicesIn(all).map((service) => ({ name: serviceName(service), service }));
  return namedService(named, name).service;
}

/** Adds the services that these bring with them, also through others. */
export function withRelated(
  all: readonly Described[],
  chosen: readonly Described[],
  brings: (one: ApplyObject, other: ApplyObject) => boolean,
): Described[] {
  const found = new Set(chosen);
  for (const { object } of found) for (const other of servicesIn(all)) if (brings(object, other.object)) found.add(other);
  return [...found];
}

export const withDependencies = (all: readonly Described[], chosen: readonly Described[]): Described[] =>
  withRelated(all, chosen, (one, other) => one.depends_on.includes(other.name));

/** Adds the networks and volumes of these services. */
export function withResources(all: readonly Described[], services: readonly Described[]): Described[] {
  const devices = services.flatMap(({ object }) => Object.values(object.devices));
  const isUsed = ({ kind, name, pool }: ApplyObject): boolean =>
    devices.some((device) =>
      kind === 'network' ? device['network'] === name : device['pool'] === pool && device['source']?.split('/')[0] === name,
    );
  return all.filter((one) => (one.object.kind === 'instance' ? services.includes(one) : isUsed(one.object)));
}
