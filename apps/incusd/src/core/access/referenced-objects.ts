import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { namesVolume, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { volumeNameOf } from '@incus/api/devices/disk-source.js';
import { findNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { getProfileDefinition, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProjectOf, findProject, type ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import { hasForkMark } from '@incus/db/repositories/storage/fork-copies.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { demand, demandInProject, isUnlimited, may } from './authorizer.js';
import type { Caller } from './caller.js';
import { FEATURE_OF, type ObjectRef, projectObject } from './entitlements.js';
import { seesInherited } from './rights.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';
import { changedRoutes } from '@incus/db/repositories/admission/route-claims.js';
import { sharedHostRefusal } from './route-rights.js';

/** Rights on the objects that the body of a request names. `decide.ts` has checked only those in its path. */

/** An instance, or a profile. */
export interface DeviceOwner {
  /** Its own, without those of its profiles. */
  readonly devices: DevicesMap;
  readonly config: ConfigMap;
  readonly profiles?: readonly string[];
}

type Device = DevicesMap[string];
type Usable = 'image' | 'network' | 'network_acl' | 'network_zone' | 'profile';

/**
 * Checks the caller's rights on the profiles, custom volumes, networks, ACLs and instances that an instance or profile starts to use.
 *
 * @param before Its current state in the same project. References that it has already are not checked.
 * @throws Fault `forbidden`
 */
export function demandReferences(view: View, caller: Caller, project: string, after: DeviceOwner, before?: DeviceOwner): void {
  if (isUnlimited(caller)) return;
  for (const name of added(after.profiles ?? [], before?.profiles ?? [])) demandUse(view, caller, 'profile', project, name);
  const [devices, known] = [expandedDevices(view, project, after), before === undefined ? [] : expandedDevices(view, project, before)];
  const networkProject = homeOf(view, project, 'networks');
  for (const name of added(devices.flatMap(networksOf), known.flatMap(networksOf)))
    if (findNetwork(view, '', networkProject, name) !== undefined) demandUse(view, caller, 'network', project, name);
  for (const name of added(devices.flatMap(aclsOf), known.flatMap(aclsOf))) demandUse(view, caller, 'network_acl', project, name);
  // A container can reach the loopback services of the instance whose network it shares, and change its routes.
  for (const name of added(networkOwners(view, project, after), before === undefined ? [] : networkOwners(view, project, before)))
    demand(caller, 'can_exec', { type: 'instance', project, name });
  const own = new Set(Object.values(after.devices));
  const attached = new Set(known.filter(isVolume).flatMap((disk) => [accessOf(disk), accessOf({ ...disk, readonly: 'true' })]));
  for (const disk of devices.filter((device) => isVolume(device) && !attached.has(accessOf(device)))) {
    const volume = customVolume(view, project, disk['pool'] ?? '', disk['source'] ?? '');
    // A profile can share a volume of the default project with the operators of a project that has no volumes of its own.
    if (own.has(disk) || !may(caller, 'can_access_files', { ...volume, project })) demand(caller, 'can_access_files', volume);
  }
  // A dependent volume is restored and deleted with its instance.
  const dependent = new Set(known.filter((disk) => isDependentDisk(disk)).map(accessOf));
  for (const disk of devices.filter((device) => isDependentDisk(device) && !dependent.has(accessOf(device))))
    demand(caller, 'can_edit', customVolume(view, project, disk['pool'] ?? '', disk['source'] ?? ''));
  demandForkVolumes(view, caller, project, after, before);
  for (const { host } of changedRoutes(after.config, before?.config)) {
    const refusal = sharedHostRefusal(view, caller, project, host);
    if (refusal !== undefined) throw refusal;
  }
  demandScheduledWork(view, caller, project, after, before);
}

/** The volume of a fork is deleted with the instance that has it as a disk and the UUID in its mark. A caller can set both. */
function demandForkVolumes(view: View, caller: Caller, project: string, after: DeviceOwner, before?: DeviceOwner): void {
  const uuid = after.config['volatile.uuid'];
  const keepsUuid = uuid === undefined || uuid === before?.config['volatile.uuid'];
  const known = keepsUuid ? volumeDisks(before?.devices ?? {}) : [];
  for (const [, disk] of volumeDisks(after.devices)) {
    const named = { project: homeOf(view, project, 'storage.volumes'), pool: disk['pool'] ?? '', name: volumeNameOf(disk) };
    if (known.some(([, former]) => namesVolume(former, named))) continue;
    const volume = findStorageVolume(view, { ...named, type: 'custom', nodeId: undefined });
    if (volume !== undefined && hasForkMark(volume)) demand(caller, 'can_edit', customVolume(view, project, named.pool, named.name));
  }
}

/** Scheduled drills and backups have no caller, so whoever turns them on or widens them needs their rights. */
function demandScheduledWork(view: View, caller: Caller, project: string, after: DeviceOwner, before?: DeviceOwner): void {
  const config = expandedConfig(view, project, after);
  const former = before === undefined ? {} : expandedConfig(view, project, before);
  demandDrills(caller, project, config, former);
  if (backupScopeOf(config) <= backupScopeOf(former)) return;
  // A stack and a profile reach further instances, also those that join later.
  if (config['backups.volumes'] === 'stack' || after.profiles === undefined) demandInProject(caller, 'can_create_instances', project);
  const own = new Set(Object.values(after.devices));
  for (const disk of expandedDevices(view, project, after).filter((device) => isVolume(device) && !isDependentDisk(device))) {
    const volume = customVolume(view, project, disk['pool'] ?? '', disk['source'] ?? '');
    if (own.has(disk) || !may(caller, 'can_manage_backups', { ...volume, project })) demand(caller, 'can_manage_backups', volume);
  }
}

/** A drill creates instances. @throws Fault `forbidden` */
export function demandDrills(caller: Caller, project: string, config: ConfigMap, former: ConfigMap): void {
  const drills = config['backups.drill.schedule'] || '@never';
  if (drills !== '@never' && drills !== former['backups.drill.schedule']) demandInProject(caller, 'can_create_instances', project);
}

/** Each scope includes the lower ones. */
function backupScopeOf(config: ConfigMap): number {
  const isScheduled = (config['backups.schedule'] || '@never') !== '@never';
  return ['attached', 'stack'].indexOf(config['backups.volumes'] || (isScheduled ? 'attached' : ''));
}

/** As {@link demandReferences}, for the ACLs and zones in the configuration of a network. @throws Fault `forbidden` */
export function demandNetworkReferences(view: View, caller: Caller, project: string, after: ConfigMap, before: ConfigMap): void {
  if (may(caller, 'can_create_networks', projectObject(project))) return;
  for (const name of added(aclsOf(after), aclsOf(before))) demandUse(view, caller, 'network_acl', project, name);
  for (const name of added(zonesOf(after), zonesOf(before))) demandUse(view, caller, 'network_zone', project, name);
}

/** An object may be used by callers who create instances in the project, and by those who see the object. @throws Fault `forbidden` */
export function demandUse(view: View, caller: Caller, type: Usable, project: string, name: string): void {
  if (may(caller, 'can_create_instances', projectObject(project))) return;
  const feature = FEATURE_OF[type];
  const home = homeOf(view, project, feature);
  if (!seesInherited(view, caller, feature, type)(home, name)) demand(caller, 'can_view', { type, project: home, name });
}

/** A copy, an image or a migration contains the files of its source. @param name May name a snapshot. @throws Fault `forbidden` */
export const demandInstanceFiles = (caller: Caller, project: string, name: string): void =>
  demand(caller, 'can_access_files', { type: 'instance', project, name: splitSnapshotName(name).parent });

/** @param name May name a snapshot, or a directory in the volume. @throws Fault `forbidden` */
export const demandVolumeFiles = (view: View, caller: Caller, project: string, pool: string, name: string): void =>
  demand(caller, 'can_access_files', customVolume(view, project, pool, name));

/** A refresh overwrites an object that exists: the right to create one is not enough. @throws Fault `forbidden` */
export const demandInstanceRefresh = (caller: Caller, name: string): void =>
  demand(caller, 'can_edit', { type: 'instance', project: caller.project, name });

/** As {@link demandInstanceRefresh}. @throws Fault `forbidden` */
export const demandVolumeRefresh = (view: View, caller: Caller, pool: string, name: string): void =>
  demand(caller, 'can_edit', customVolume(view, caller.project, pool, name));

const customVolume = (view: View, project: string, pool: string, name: string): ObjectRef => ({
  type: 'storage_volume',
  project: homeOf(view, project, 'storage.volumes'),
  name: `${pool}/custom/${name.split('/')[0] ?? ''}`,
});

/** Does not fail for a missing project: the refusal must not tell whether it exists. */
function homeOf(view: View, name: string, feature: ProjectFeature): string {
  const project = findProject(view, name);
  return project === undefined ? name : effectiveProjectOf(project, feature);
}

/** Skips missing profiles, which the configuration checks refuse. */
function layersOf(view: View, project: string, owner: DeviceOwner): DeviceOwner[] {
  const home = homeOf(view, project, 'profiles');
  const profiles = (owner.profiles ?? []).filter((name) => profileExists(view, home, name));
  return [...profiles.map((name) => getProfileDefinition(view, home, name)), owner];
}

const expandedDevices = (view: View, project: string, owner: DeviceOwner): Device[] => [
  ...new Map(layersOf(view, project, owner).flatMap(({ devices }) => Object.entries(devices))).values(),
];

const expandedConfig = (view: View, project: string, owner: DeviceOwner): ConfigMap =>
  Object.fromEntries(layersOf(view, project, owner).flatMap(({ config }) => Object.entries(config).filter(([, value]) => value !== '')));

const networkOwners = (view: View, project: string, owner: DeviceOwner): string[] =>
  layersOf(view, project, owner).flatMap(({ config }) => networkOwnerOf(config) ?? []);

const added = (after: readonly string[], before: readonly string[]): ReadonlySet<string> => {
  const known = new Set(before);
  return new Set(after.filter((name) => !known.has(name)));
};

const namesIn = (list = ''): string[] =>
  list
    .split(',')
    .map((name) => name.trim())
    .filter((name) => name !== '');

const networksOf = (device: Device): string[] => (device['type'] === 'nic' ? namesIn(device['network'] || device['parent']) : []);
const aclsOf = (config: ConfigMap): string[] => namesIn(config['security.acls']);
const zonesOf = (config: ConfigMap): string[] =>
  Object.entries(config).flatMap(([key, value]) => (key.startsWith('dns.zone.') ? namesIn(value) : []));

const isVolume = (device: Device): boolean => device['type'] === 'disk' && Boolean(device['pool']) && Boolean(device['source']);

/** A different directory of the volume, or write access to a read-only one, counts as a new attachment. */
const accessOf = (disk: Device): string => JSON.stringify([disk['pool'], disk['source'], isTrue(disk['readonly'])]);
