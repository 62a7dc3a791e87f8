import { invalid, notImplemented } from '@incus/base/fault.js';
import { architectureId, architectureOfNode } from '@incus/api/values/architecture.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { snapshotNameError } from '@incus/api/values/names.js';
import type { NewInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { expand, type NewInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { BackedUpSnapshot } from '@incus/drivers/documents/backup-index.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { staysStateful } from '../core/arriving-state.js';
import { devicesOfType, rootDisk } from '../core/device-selectors.js';
import { missingVolatile } from '../devices/device-rules.js';
import { adoptedConfig } from '../core/own-identity.js';
import { followingDependents, withFurtherDisks } from '../../storage/core/dependent-rules.js';
import { type ImportOverrides, withDevices } from './import-overrides.js';

interface ProfileContent {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** The values that the daemon chooses for an imported instance. */
export interface Chosen {
  readonly name: string;
  readonly pool: string;
  readonly project: { readonly id: number; readonly name: string; readonly config: ConfigMap };
  readonly profileProject: string;
  readonly memberId: number;
  /** Contents of the instance's profiles, in their order. */
  readonly profiles: readonly ProfileContent[];
  /** Only the devices are applied here. */
  readonly overrides?: ImportOverrides | undefined;
  /** The backup's UUID, or a new one if an existing instance has it. */
  readonly uuid: string;
  /** For cloud-init, unless the backup has one. */
  readonly cloudInitId: string;
  readonly createdAt: string;
  readonly randomMac: () => string;
}

/** A snapshot has the profiles of its instance, whichever the backup lists for it. */
export type RestoredSnapshot = Omit<NewInstanceSnapshot, 'instanceId'>;

export interface Restored {
  readonly instance: NewInstance;
  readonly expanded: { readonly config: ConfigMap; readonly devices: DevicesMap };
  /** Oldest first. */
  readonly snapshots: readonly RestoredSnapshot[];
}

/**
 * The rows of the instance that a backup describes, adapted to this server: its pool may differ, and it gets its own identity if the
 * original still exists. Pure.
 *
 * @throws Fault `invalid` for an inconsistent description
 */
export function planRestore(backup: DescribedBackup, chosen: Chosen): Restored {
  const { container } = backup.config;
  const type = typeOf(backup);
  const own = withRootDisk(container, chosen);
  const { overrides } = chosen;
  const after = overrides ? withDevices(own, expand({ config: {}, devices: own }, chosen.profiles).devices, overrides) : own;
  const places = { before: own, after };
  const devices = withFurtherDisks(places);
  const volatile = { uuid: chosen.uuid, cloudInitId: chosen.cloudInitId };
  const config = restoredConfig(type, container.config, volatile);
  const expanded = expand({ config, devices }, chosen.profiles);
  const complete = { ...config, ...missingVolatile(expanded.devices, expanded.config, chosen.randomMac) };
  return {
    instance: {
      project: chosen.project,
      profileProject: chosen.profileProject,
      nodeId: chosen.memberId,
      name: chosen.name,
      type,
      architecture: architectureId(container.architecture === '' ? architectureOfNode(process.arch) : container.architecture),
      ephemeral: container.ephemeral,
      description: container.description,
      createdAt: container.createdAt ?? chosen.createdAt,
      config: complete,
      devices,
      profiles: container.profiles,
      isRestore: true,
    },
    expanded: expand({ config: complete, devices }, chosen.profiles),
    snapshots: snapshotsOf(backup).map((snapshot) => ({
      name: snapshot.name,
      createdAt: snapshot.createdAt ?? chosen.createdAt,
      expiresAt: snapshot.expiresAt,
      stateful: staysStateful(snapshot, { type, projectConfig: chosen.project.config }),
      description: snapshot.description,
      config: restoredConfig(type, adoptedConfig(snapshot.config, complete), volatile),
      devices: followingDependents(withRootDisk(snapshot, chosen), places),
    })),
  };
}

/** @throws Fault `invalid` */
export function typeOf({ type, config }: DescribedBackup): InstanceType {
  if (type !== config.container.type || !(type in INSTANCE_TYPES)) throw invalid(`Invalid instance type in the backup: ${quote(type)}`);
  return type as InstanceType;
}

/** The descriptions of the snapshots that the archive contains. */
function snapshotsOf(backup: DescribedBackup): BackedUpSnapshot[] {
  const described = new Map(backup.config.snapshots.map((snapshot) => [snapshot.name, snapshot]));
  if (new Set(backup.snapshots).size !== backup.snapshots.length) throw invalid('Backup has snapshots of the same name');
  return backup.snapshots.map((name) => {
    const problem = snapshotNameError(name);
    if (problem !== undefined) throw invalid(problem);
    const snapshot = described.get(name);
    if (snapshot === undefined) throw invalid(`Backup doesn't describe its snapshot ${quote(name)}`);
    return snapshot;
  });
}

/** Volatile keys that describe the previous host or a previous run. */
const OF_THE_PAST = [
  /^volatile\.last_state\.(?!idmap$)/,
  /^volatile\.[^.]+\.(host_name|last_state\..*)$/,
  /^volatile\.idmap\.(current|next)$/,
  // Another VM on this member may have it by now.
  /^volatile\.vsock_id$/,
];

export const isOfThePast = (key: string): boolean => OF_THE_PAST.some((pattern) => pattern.test(key));

/** @throws Fault `not-implemented` */
export function refuseShifted(config: ConfigMap): void {
  const shift = config['volatile.last_state.idmap'] ?? '';
  if (shift !== '' && shift !== '[]' && shift !== 'null') throw notImplemented('backups of containers whose files have shifted owners');
}

function restoredConfig(
  type: InstanceType,
  config: ConfigMap,
  volatile: { readonly uuid: string; readonly cloudInitId: string },
): ConfigMap {
  refuseShifted(config);
  return keysOfType(type, {
    'volatile.cloud-init.instance-id': volatile.cloudInitId,
    'volatile.idmap.base': '0',
    'volatile.last_state.idmap': '[]',
    ...Object.fromEntries(Object.entries(config).filter(([key]) => !isOfThePast(key))),
    'volatile.uuid': volatile.uuid,
    'volatile.uuid.generation': volatile.uuid,
  });
}

/**
 * The instance's own devices, with the root disk in the chosen pool. An own root disk is moved there. Otherwise one is added, unless
 * the profiles have an equal root disk in that pool.
 */
export function withRootDisk(
  described: { readonly devices: DevicesMap; readonly expandedDevices: DevicesMap },
  chosen: Pick<Chosen, 'pool' | 'profiles'>,
): DevicesMap {
  const { devices } = described;
  const { pool } = chosen;
  const own = findRoot(devices);
  if (own !== undefined) return { ...devices, [own.name]: { ...own.device, pool } };
  const former = findRoot(described.expandedDevices)?.device;
  const inherited = findRoot(expand({ config: {}, devices }, chosen.profiles).devices)?.device;
  if (inherited !== undefined && inherited['pool'] === pool && (former === undefined || isSameButPool(former, inherited))) return devices;
  return { ...devices, [freeDeviceName(devices)]: { ...former, type: 'disk', path: '/', pool } };
}

function findRoot(devices: DevicesMap): { readonly name: string; readonly device: Readonly<Record<string, string>> } | undefined {
  // rootDisk() throws for no root disk and for several. Here both count as none.
  if (devicesOfType(devices, 'disk').filter(([, disk]) => disk['path'] === '/' && (disk['source'] ?? '') === '').length !== 1)
    return undefined;
  const [name, device] = rootDisk(devices);
  return { name, device };
}

function isSameButPool(a: Readonly<Record<string, string>>, b: Readonly<Record<string, string>>): boolean {
  const keys = new Set([...Object.keys(a), ...Object.keys(b)]);
  return [...keys].every((key) => key === 'pool' || a[key] === b[key]);
}

function freeDeviceName(devices: DevicesMap): string {
  let name = 'root';
  for (let number = 0; devices[name] !== undefined; number++) name = `root${number}`;
  return name;
}
