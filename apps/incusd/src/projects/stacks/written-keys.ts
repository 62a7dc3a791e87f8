/** A set owns the keys and devices that it has written, and leaves the others alone. */
import type { ApplyObject } from '@incus/api/server/apply.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { Written } from '@incus/db/repositories/stacks/stacks.repository.js';
import { formatRoutes, ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { settingsOf } from './differences.js';
import { disksOfService, type NamedService, serviceNameOf } from './stack-layout.js';
import { acceptedRoutesOf, manualRoutesOf, routeNamesOf, withManualRoutes } from './written-routes.js';

/** What people set by hand on the objects of a file, to protect them. */
const PROTECTION = /^(snapshots|backups|replication|security\.protection|ingress\.routes)\./;

interface Stored {
  readonly config: ConfigMap;
  readonly devices?: DevicesMap;
}

const optionsOf = (devices: DevicesMap): Written['devices'] =>
  Object.fromEntries(Object.entries(devices).map(([name, device]) => [name, Object.keys(device)]));

export function writtenBy({ kind, config, devices, depends_on, waits_for, restarts_with, state }: ApplyObject): Written {
  const routes = routeNamesOf(config);
  const keys = { config: Object.keys(config), devices: optionsOf(devices), ...(routes.length > 0 && { routes }) };
  return kind === 'instance' ? { ...keys, depends_on, waits_for, restarts_with, runsOnce: state === 'once' } : keys;
}

/** For a run that may end anywhere between the two. */
export function writtenByEither(before: Written, after: Written): Written {
  const both = (one: readonly string[] = [], other: readonly string[] = []): string[] => [...new Set([...one, ...other])];
  const names = both(Object.keys(before.devices), Object.keys(after.devices));
  const devices = Object.fromEntries(names.map((name) => [name, both(before.devices[name], after.devices[name])]));
  const routes = both(before.routes, after.routes);
  return { ...before, config: both(before.config, after.config), devices, ...(routes.length > 0 && { routes }) };
}

/**
 * For an object without a record. Release 0.2.0 kept none, and made what it created equal to the file.
 * @param isOwn The set has created the object.
 */
export const presumedWritten = ({ config, devices = {} }: Stored, isOwn: boolean): Written =>
  isOwn ? { config: Object.keys(config).filter((key) => !PROTECTION.test(key)), devices: optionsOf(devices) } : { config: [], devices: {} };

const without = (map: ConfigMap, keys: readonly string[] = []): ConfigMap =>
  Object.fromEntries(Object.entries(map).filter(([key]) => !keys.includes(key)));

/** The keys for backups, snapshots, replication and routes that were set by hand, and the mounts. Undefined if there are none. */
export function protectionOf(service: NamedService & Stored, written: Written): Written['protection'] {
  const keys = Object.entries(without(service.config, written.config)).filter(([key]) =>
    /^(snapshots|backups|replication|ingress\.routes)\./.test(key),
  );
  const disks = disksOfService(service);
  const manual = manualRoutesOf(service.config, written);
  const acceptedRoutes = acceptedRoutesOf(service.config);
  if (manual.length > 0) keys.push([ROUTES_KEY, formatRoutes(manual)]);
  if (keys.length + disks.length + acceptedRoutes.length === 0) return undefined;
  return { service: serviceNameOf(service), config: Object.fromEntries(keys), disks, acceptedRoutes };
}

/** What `merged` has and `described` lacks, named as the fields of a plan. */
export const addedFields = (described: Stored, merged: Stored): string[] => [
  ...Object.keys(merged.config).flatMap((key) => (merged.config[key] === described.config[key] ? [] : [`config.${key}`])),
  ...Object.entries(merged.devices ?? {}).flatMap(([name, device]) => {
    if (!Object.hasOwn(described.devices ?? {}, name)) return [`devices.${name}`];
    return Object.keys(without(device, Object.keys(described.devices?.[name] ?? {}))).map((option) => `devices.${name}.${option}`);
  }),
];

/** The object with what others have added to it. */
export function withForeign(wanted: ApplyObject, { config, devices = {} }: Stored, written: Written): ApplyObject {
  const foreign = Object.entries(devices).flatMap(([name, device]) => {
    const [own, options] = [Object.hasOwn(wanted.devices, name) ? wanted.devices[name] : undefined, written.devices[name]];
    if (own === undefined) return Object.hasOwn(written.devices, name) ? [] : [[name, device] as const];
    // The options of a different device would not fit.
    const isSame = Array.isArray(options) && ['type', 'source', 'network', 'nictype'].every((key) => own[key] === device[key]);
    return isSame ? [[name, { ...without(device, options), ...own }] as const] : [];
  });
  const described = withManualRoutes(wanted.config, manualRoutesOf(config, written), config[ROUTES_KEY]);
  return {
    ...wanted,
    config: { ...without(settingsOf(config), written.config), ...described },
    devices: { ...wanted.devices, ...Object.fromEntries(foreign) },
  };
}
