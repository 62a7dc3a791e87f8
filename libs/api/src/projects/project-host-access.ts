/**
 * Enforces the guards of keys that act on the host (`values/key-rules.ts`), for instances, profiles, devices, volumes and networks.
 *
 * Each check gets the value before and after a change and judges only what differs: what is already stored stays usable.
 */
import { invalid } from '@incus/base/fault.js';

import { type IpNetwork, isSameAddress, networkAddress, parseCidr } from '../values/address.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { isRootDisk } from '../devices/devices.js';
import { quote } from '../values/go-text.js';
import { isRestrictedProject, listed, restriction, zoneAllowed } from './project-restrictions.js';
import { type Guard, type KeyRules, ruleIn } from '../values/key-rules.js';
import { HOST_ROUTES } from '../devices/device-config-keys.js';
import { optionRules } from '../devices/device-kinds.js';
import { instanceConfigKey } from '../instances/instance-config-keys.js';
import { GUARDED_VOLUME_RULES, isHarmlessMountOption } from '../values/volume-guards.js';
import { restrictedBy } from './project-remedies.js';

interface Project {
  readonly name: string;
  readonly config: ConfigMap;
}

/** Facts from the database that the checks of devices need. */
export interface DeviceSurroundings {
  /**
   * The network under whose name the project needs subnets for the routes of a NIC on this one: a bridge itself, or the uplink of a shared
   * OVN network. Undefined if the routes concern only the project.
   */
  readonly routedOn: (network: string) => string | undefined;
  readonly poolConfig: (pool: string) => ConfigMap;
}

/** Why a restricted project may not change a key of `object` from `former`. */
function changeRefusal(
  restrictions: ConfigMap,
  guard: Guard | undefined,
  key: string,
  object: ConfigMap,
  former: ConfigMap,
): string | undefined {
  const value = object[key] ?? '';
  if (guard?.judged !== 'on-change' || value === '' || value === former[key] || guard.isHarmless?.(value, object) === true)
    return undefined;
  if (guard.by.some((name) => restriction(restrictions, name) === 'allow')) return undefined;
  return (
    guard.reason ??
    `This value of ${quote(key)} needs ${guard.by.map((name) => `${name}=allow`).join(' or ') || 'a project that is not restricted'}`
  );
}

/** @param owner An instance or profile, with its own keys. @throws Fault `invalid` that names the key */
export function checkConfigHostAccess(
  project: Project,
  owner: { readonly kind: string; readonly name: string; readonly config: ConfigMap },
  before: ConfigMap,
): void {
  if (!isRestrictedProject(project.config)) return;
  for (const key of Object.keys(owner.config)) {
    const guard = instanceConfigKey(key)?.check.guard;
    const reason = changeRefusal(project.config, guard, key, owner.config, before);
    if (reason !== undefined)
      throw invalid(
        `Use of config ${quote(key)} on ${owner.kind} ${quote(owner.name)} of project ${quote(project.name)} is forbidden: ${reason}`,
        restrictedBy(project.name, guard?.by ?? [], `config.${key}`),
      );
  }
}

/**
 * @param owner An instance or profile, with its own devices. `kind` is the word for it in messages.
 * @throws Fault `invalid` that names the device
 */
export function checkDeviceHostAccess(
  project: Project,
  owner: { readonly kind: string; readonly name: string; readonly devices: DevicesMap },
  before: DevicesMap,
  surroundings: DeviceSurroundings,
): void {
  if (!isRestrictedProject(project.config)) return;
  for (const [name, device] of Object.entries(owner.devices)) {
    const former = before[name] ?? {};
    const reason =
      optionRefusal(project.config, device, former) ??
      (isRootDisk(device)
        ? volumeRefusal(project.config, initialOf(device), initialOf(former), () => surroundings.poolConfig(device['pool'] ?? ''))?.reason
        : routeRefusal(project.config, device, former, surroundings));
    if (reason !== undefined)
      throw invalid(
        `Invalid device ${quote(name)} on ${owner.kind} ${quote(owner.name)} of project ${quote(project.name)}: ${reason}`,
        restrictedBy(project.name, [], `devices.${name}`),
      );
  }
}

function optionRefusal(restrictions: ConfigMap, device: ConfigMap, former: ConfigMap): string | undefined {
  // A stored VLAN means something else on a different network.
  const stored = former['network'] === device['network'] ? former : { ...former, vlan: '', 'vlan.tagged': '' };
  return Object.keys(device)
    .flatMap((option) =>
      optionRules(device['type'] ?? '', option).map(({ guard }) => changeRefusal(restrictions, guard, option, device, stored)),
    )
    .find((reason) => reason !== undefined);
}

function routeRefusal(restrictions: ConfigMap, nic: ConfigMap, former: ConfigMap, { routedOn }: DeviceSurroundings): string | undefined {
  if (nic['type'] !== 'nic' || restriction(restrictions, 'restricted.devices.nic') === 'allow') return undefined;
  const network = nic['network'] ?? '';
  const known = new Set(former['network'] === network ? routesOf(former) : []);
  const added = routesOf(nic).filter((route) => !known.has(route));
  const scope = added.length === 0 ? undefined : routedOn(network);
  if (scope === undefined) return undefined;
  const subnets = listed(restrictions, 'restricted.networks.subnets').flatMap((entry) =>
    entry.startsWith(`${scope}:`) ? (parseCidr(entry.slice(scope.length + 1)) ?? []) : [],
  );
  const outside = added.find((route) => !subnets.some((subnet) => covers(subnet, parseCidr(withLength(route)))));
  if (outside === undefined) return undefined;
  return `Route ${quote(outside)} not allowed in project: restricted.networks.subnets has no subnet of network ${quote(scope)} that contains it`;
}

const routesOf = (nic: ConfigMap): string[] =>
  Object.keys(nic).flatMap((option) => (optionRules('nic', option).some(({ guard }) => guard === HOST_ROUTES) ? listed(nic, option) : []));

const withLength = (route: string): string => (route.includes('/') ? route : `${route}/${route.includes(':') ? 128 : 32}`);

const covers = (outer: IpNetwork, inner: IpNetwork | undefined): boolean =>
  inner !== undefined &&
  outer.prefixLength <= inner.prefixLength &&
  isSameAddress(networkAddress(outer), networkAddress({ address: inner.address, prefixLength: outer.prefixLength }));

const MOUNT_OPTIONS = 'block.mount_options';

const initialOf = (disk: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.keys(GUARDED_VOLUME_RULES).map((key) => [key, disk[`initial.${key}`] ?? '']));

function volumeRefusal(
  restrictions: ConfigMap,
  config: ConfigMap,
  before: ConfigMap,
  poolConfig: () => ConfigMap,
): { key: string; reason: string } | undefined {
  for (const [key, { guard }] of Object.entries(GUARDED_VOLUME_RULES)) {
    const refusal = changeRefusal(restrictions, guard, key, config, before);
    if (refusal === undefined || config[key] === poolConfig()[`volume.${key}`]) continue;
    const reason = key === MOUNT_OPTIONS ? mountOptionsRefusal(config, before, poolConfig) : refusal;
    if (reason !== undefined) return { key, reason };
  }
  return undefined;
}

/** Each option counts by itself. */
function mountOptionsRefusal(config: ConfigMap, before: ConfigMap, poolConfig: () => ConfigMap): string | undefined {
  const known = listed(before, MOUNT_OPTIONS);
  const added = listed(config, MOUNT_OPTIONS).filter((option) => !isHarmlessMountOption(option) && !known.includes(option));
  if (added.length === 0) return undefined;
  const preset = listed(poolConfig(), `volume.${MOUNT_OPTIONS}`);
  const refused = added.find((option) => !preset.includes(option));
  if (refused === undefined) return undefined;
  return `Mount option ${quote(refused)} is forbidden in a restricted project, unless the pool has it in volume.${MOUNT_OPTIONS}`;
}

/** For the configuration of a custom volume or of an instance's volume. @throws Fault `invalid` */
export function checkVolumeHostAccess(project: Project, config: ConfigMap, before: ConfigMap, poolConfig: () => ConfigMap): void {
  const refusal = isRestrictedProject(project.config) ? volumeRefusal(project.config, config, before, poolConfig) : undefined;
  if (refusal !== undefined)
    throw invalid(
      `Invalid value for volume option ${quote(refusal.key)}: ${refusal.reason}`,
      restrictedBy(project.name, [], `config.${refusal.key}`),
    );
}

/** For the configuration that a client gives a network of the project. @param rules Of the network's type. @throws Fault `invalid` */
export function checkNetworkHostAccess(project: Project, rules: KeyRules, config: ConfigMap, before: ConfigMap): void {
  if (!isRestrictedProject(project.config)) return;
  const where = `in restricted project ${quote(project.name)}`;
  for (const [key, value] of Object.entries(config)) {
    if (value === '' || value === before[key]) continue;
    const guard = ruleIn(rules, key)?.guard;
    if (changeRefusal(project.config, guard, key, config, before) !== undefined)
      throw invalid(`Network option ${quote(key)} cannot be set ${where}`, restrictedBy(project.name, guard?.by ?? [], `config.${key}`));
    if (guard?.by.includes('restricted.networks.zones') !== true) continue;
    const known = listed(before, key);
    const zone = listed(config, key).find((name) => !known.includes(name) && !zoneAllowed(project.config, name));
    if (zone !== undefined)
      throw invalid(
        `Network zone ${quote(zone)} of ${quote(key)} is not allowed ${where}: add it to restricted.networks.zones`,
        restrictedBy(project.name, guard.by, `config.${key}`),
      );
  }
}
