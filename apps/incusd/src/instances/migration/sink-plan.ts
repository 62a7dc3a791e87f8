import { randomUUID } from 'node:crypto';
import { conflict, invalid, notImplemented } from '@incus/base/fault.js';
import { architectureId, architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { NewInstanceSnapshot } from '@incus/db/repositories/instance-snapshots.repository.js';
import { expand, findInstance, type NewInstance } from '@incus/db/repositories/instances.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { DISK_SIZE_KEY, type MigratedSnapshot, type MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import type { InstanceVolume } from '../../storage/instance-volumes.port.js';
import { offeredSnapshots } from '../../volumes/migration/negotiation.js';
import { type Destination, staysStateful } from '../core/arriving-state.js';
import { isOfThePast } from '../backups/restore-plan.js';
import type { ConfigChecks, Known } from '../admission/config-checks.js';
import type { IdMaps } from '../id-maps/id-maps.js';
import { instanceKey } from '../../access/qualified-names.js';
import { rootDisk } from '../core/device-selectors.js';
import { missingVolatile } from '../devices/device-rules.js';
import type { DeviceOwner } from '../devices/device-type.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { randomMac } from '../devices/nic/random-mac.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { withTrustedVolatile } from '../admission/guarded-volatile.js';
import { admit, layered } from '../admission/instance-admission.js';

/** Everything decided about an instance that comes from another server, before anything is done. */
export interface SinkPlan {
  readonly instance: NewInstance;
  readonly volume: InstanceVolume;
  readonly nics: DeviceOwner;
  readonly ownerUid: number;
}

/** @throws Fault */
export function planSink(
  view: View,
  post: InstancesPost,
  given: {
    readonly project: string;
    readonly name: string;
    readonly nodeId: number;
    readonly pools: readonly string[];
    readonly checks: Pick<ConfigChecks, 'change' | 'instance'>;
    readonly idMaps: Pick<IdMaps, 'of' | 'rootUid'>;
    readonly known: Known;
  },
): SinkPlan {
  const { name, checks, idMaps } = given;
  const type = post.type === '' ? 'container' : post.type;
  if (post.instance_type !== '') throw notImplemented('instance types (instance_type)');
  const project = getProject(view, given.project);
  if (findInstance(view, project.name, name) !== undefined) throw conflict(`Instance "${name}" already exists`);
  const profileProject = effectiveProject(view, project.name, 'profiles');
  const profileNames = post.profiles ?? ['default'];
  const profiles = requestedProfiles(view, profileProject, profileNames);
  const devices = withRoot(post.devices, expand({ config: {}, devices: post.devices }, profiles).devices, given.pools);
  const own = { config: withOwnIdentity(view, withTrustedVolatile(project, type, post.config)), devices };
  const expanded = expand(own, profiles);
  const { config: stored = {}, devices: knownDevices = {}, isArriving = false } = given.known;
  const origin = { stored: stored, knownDevices, isArriving, trusted: own.config };
  admit(view, checks, { project: project.name, name, type, nodeId: given.nodeId, ...layered(own, expanded) }, origin);
  const { pool = '', size, 'size.state': stateSize } = rootDisk(expanded.devices)[1];
  const uuid = own.config['volatile.uuid'] || randomUUID();
  const baseImage = post.source['base-image'] ?? '';
  const config = keysOfType(type, {
    'volatile.cloud-init.instance-id': randomUUID(),
    ...Object.fromEntries(Object.entries(own.config).filter(([key]) => !isOfThePast(key))),
    ...(baseImage === '' ? {} : { 'volatile.base_image': baseImage }),
    'volatile.apply_template': 'copy',
    'volatile.idmap.base': '0',
    'volatile.idmap.next': idmapJson(idMaps.of(type, expanded.config)),
    'volatile.last_state.idmap': '[]',
    'volatile.uuid': uuid,
    'volatile.uuid.generation': uuid,
    ...missingVolatile(expanded.devices, expanded.config, () => randomMac(view, project.name)),
  });
  return {
    instance: {
      project,
      profileProject,
      nodeId: given.nodeId,
      name,
      type,
      architecture: architectureId(architectureName(post.architecture === '' ? architectureOfNode(process.arch) : post.architecture)),
      ephemeral: post.ephemeral,
      description: post.description,
      createdAt: new Date().toISOString(),
      profiles: profileNames,
      devices,
      config,
    },
    volume: { pool, project: project.name, name, key: instanceKey(project.name, name), type, size, stateSize },
    nics: { project: project.name, name, expandedDevices: expanded.devices, expandedConfig: { ...expanded.config, ...config } },
    ownerUid: idMaps.rootUid(type, expanded.config),
  };
}

/** For a VM that arrives running: its agent would reboot it after it has applied the templates of cloud-init. */
export function withoutTemplates(plan: SinkPlan): SinkPlan {
  const { 'volatile.apply_template': _trigger, ...config } = plan.instance.config;
  return { ...plan, instance: { ...plan.instance, config } };
}

/** One pool is no choice. Without a root disk of its own or its profiles' an instance gets one there. */
function withRoot(devices: DevicesMap, expanded: DevicesMap, pools: readonly string[]): DevicesMap {
  const root = Object.entries(devices).find(([, device]) => device['type'] === 'disk' && device['path'] === '/');
  const [only, ...others] = pools;
  if (root !== undefined) {
    if ((root[1]['pool'] ?? '') !== '' || only === undefined || others.length > 0) return devices;
    return { ...devices, [root[0]]: { ...root[1], pool: only } };
  }
  if (Object.values(expanded).some((device) => device['type'] === 'disk' && device['path'] === '/')) return devices;
  if (only === undefined || others.length > 0) throw invalid("Can't find a storage pool for the instance to use");
  let name = 'root';
  for (let number = 0; devices[name] !== undefined; number++) name = `root${number}`;
  return { ...devices, [name]: { type: 'disk', path: '/', pool: only } };
}

/** The snapshots that an offer speaks of, as rows without their instance. @throws Fault `invalid` */
export const arrivingSnapshots = (
  offer: MigrationHeader,
  pool: string,
  destination: Destination,
): Omit<NewInstanceSnapshot, 'instanceId'>[] =>
  offeredSnapshots(offer).map((snapshot) => {
    const { [DISK_SIZE_KEY]: _diskBytes, ...config } = snapshot.config;
    return {
      name: snapshot.name,
      createdAt: timeOf(snapshot.createdAtS) ?? new Date().toISOString(),
      expiresAt: timeOf(snapshot.expiresAtS),
      stateful: staysStateful(snapshot, destination),
      description: '',
      config,
      devices: devicesOf(snapshot, pool),
    };
  });

/** An own root disk is where the instance's is. */
function devicesOf(snapshot: MigratedSnapshot, pool: string): DevicesMap {
  const devices = Object.fromEntries(Object.entries(snapshot.devices).map(([name, device]) => [name, { ...device }]));
  for (const device of Object.values(devices)) {
    const isRoot = device['type'] === 'disk' && device['path'] === '/' && (device['source'] ?? '') === '';
    if (isRoot) device['pool'] = pool;
  }
  return devices;
}

/** The zero time of Go lies before 1970, and means that there is none. */
const timeOf = (s: number): string | undefined => (s <= 0 ? undefined : new Date(s * 1000).toISOString());
