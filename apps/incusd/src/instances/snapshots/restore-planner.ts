import { randomUUID } from 'node:crypto';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import { Inject, Injectable } from '@nestjs/common';
import { ROUTES_KEY, withRoutes } from '@incus/api/ingress/route-config.js';
import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { ORIGIN_KEY } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { findInstanceSnapshot, type InstanceSnapshotRecord } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  expand,
  inheritedBy,
  findInstanceById,
  type InstanceContent,
  type InstanceRecord,
} from '@incus/db/repositories/instances/instances.repository.js';
import { isNicAddressesKey } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { StoreOf } from '../../core/store.port.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { withTrustedVolatile } from '../admission/guarded-volatile.js';
import { admit } from '../admission/instance-admission.js';
import { rootDisk } from '../core/device-selectors.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { GROUP_KEY } from '../core/placement-facts.js';
import { snapshotDevices } from '../placement/relocation-plan.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { READY_KEY, withVolatile } from '../spec/volatile-keys.js';
import { isDependentDisk } from '@incus/api/devices/devices.js';
import { DependentRestores } from '../../storage/dependents/dependent-restores.js';
import { markLaterVolumes } from '@incus/db/repositories/admission/deleted-volumes.js';
import { restorableDevices } from '@incus/db/repositories/admission/volume-claims.js';
import { volumeNameOf, withVolume } from '@incus/api/devices/disk-source.js';
import { outdatedDevices } from '../devices/device-rules.js';
import type { OutdatedDevice } from '../devices/device-type.js';
import { HostPaths } from '../devices/host-paths.js';
import { type LostRoute, routesForRollback } from '../core/own-routes.js';
import { type PolicyOutcome, policyOutcome, type Rewind, withPresentDiskPolicy, withPresentPolicy } from '../core/policy-rewinds.js';
import type { InstancePut } from '@incus/api/instances/instance.js';
import { quote } from '@incus/api/values/go-text.js';
import { warnOfSharedRoutes } from '../core/shared-routes.js';

export interface RestoreRequest {
  /** The snapshot, with or without the instance's name in front. */
  readonly name: string;
  readonly stateful: boolean;
  /** Restores the files and keeps the configuration. */
  readonly diskOnly: boolean;
  readonly rewind: Rewind;
}

/** By the value of `x_policy`. */
const REWINDS = new Map<string, Rewind>([
  ['', 'snapshot'],
  ['keep', 'rollback'],
  ['rewind', 'everything'],
]);

/** @param name Of the snapshot. @throws Fault `invalid` */
export function restoreRequestOf(name: string, fields: Pick<InstancePut, 'stateful' | 'disk_only' | 'x_policy'>): RestoreRequest {
  const { stateful, disk_only: diskOnly = false, x_policy: policy = '' } = fields;
  if (stateful && diskOnly) throw invalid('Use either "stateful" or "disk_only" to restore a snapshot, not both');
  const rewind = REWINDS.get(policy);
  if (rewind === undefined) throw invalid(`Invalid x_policy ${quote(policy)}: expected "keep" or "rewind"`);
  if (diskOnly && rewind === 'everything') throw invalid('A restore of only the disk keeps the configuration, so it cannot rewind policy');
  return { name, stateful, diskOnly, rewind };
}

export interface RestorePlan {
  readonly instance: InstanceRecord;
  /** The instance after the restore. */
  readonly restored: InstanceRecord & Pick<InstanceContent, 'isRestore'>;
  /** Its devices that name something that is gone or has changed. */
  readonly outdated: readonly OutdatedDevice[];
  readonly lostRoutes: readonly LostRoute[];
  readonly policy: PolicyOutcome;
  /** `stateful` is true only if its saved state is restored as well. */
  readonly snapshot: InstanceSnapshotRecord;
}

/** Works out and validates what an instance will be after a snapshot is restored. */
@Injectable()
export class RestorePlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Inject(DependentRestores) private readonly dependents: DependentRestores,
  ) {}

  /** Must be called while holding the instance's lock. @throws Fault */
  async plan(caller: Caller, instanceId: number, { name, stateful, diskOnly, rewind }: RestoreRequest): Promise<RestorePlan> {
    const instance = this.current(instanceId);
    const snapshotName = name.includes('/') ? name.slice(name.indexOf('/') + 1) : name;
    const snapshot = this.store.readNow((view) => findInstanceSnapshot(view, instanceId, snapshotName));
    // Not `not-found`, which clients would take to mean the instance.
    if (snapshot === undefined || (name.includes('/') && !name.startsWith(`${instance.name}/`))) {
      throw invalid(`Snapshot ${name.includes('/') ? name : `${instance.name}/${name}`} does not exist`, coded('missing snapshot'));
    }
    if (stateful && !snapshot.stateful) throw invalid('Stateful snapshot restore requested but snapshot is stateless');
    const { config, lostRoutes } = this.store.readNow((view) =>
      routesForRollback(view, caller, (diskOnly ? instance : snapshot).config, instance, rewind),
    );
    const restored = diskOnly
      ? nextGeneration(instance)
      : this.store.readNow((view) =>
          restoredFrom(view, instance, { ...snapshot, config, devices: markLaterVolumes(view, instance, snapshot) }, rewind),
        );
    this.store.readNow((view) => demandReferences(view, caller, instance.project, restored, instance));
    const policy = policyOutcome(instance, config, restored, rewind);
    const known = { ...instance.expandedConfig, ...withPresentPolicy(instance, snapshot.config, rewind) };
    // Routes of two times may not fit together. The status says that, and it blocks no data.
    const stored = {
      ...withRoutes(known, []),
      ...Object.fromEntries(Object.entries(restored.config).filter(([key]) => key.startsWith(ROUTES_KEY))),
    };
    const origin = {
      before: instance,
      stored,
      knownDevices: { ...instance.expandedDevices, ...snapshot.devices },
      trusted: restored.config,
      isRestore: true,
    };
    await HostPaths.during((paths) => this.store.readNow((view) => admit(view, this.checks, restored, { ...origin, paths })));
    await this.foreign.check(this.specs.volumeOf(instance), { action: 'restore', snapshot: snapshot.name });
    await this.dependents.check(instance, snapshot);
    this.store.readNow((view) => warnOfSharedRoutes(view, caller, restored, instance.config));
    const outdated = await HostPaths.during((paths) => this.store.readNow((view) => outdatedDevices(view, restored, paths)));
    return { instance, restored: { ...restored, isRestore: true }, outdated, lostRoutes, policy, snapshot: { ...snapshot, stateful } };
  }

  current(instanceId: number): InstanceRecord {
    const instance = this.store.readNow((view) => findInstanceById(view, instanceId));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    return instance;
  }
}

/** Keys about the current state. A restore keeps them as they are. */
const CURRENT_STATE_KEYS = ['volatile.last_state.power', READY_KEY, EXIT_STATUS_KEY, ORIGIN_KEY, GROUP_KEY];
const isCurrentState = (key: string): boolean => CURRENT_STATE_KEYS.includes(key) || isNicAddressesKey(key);
/** Names of host interfaces are chosen at each start. */
const HOST_NAME = /^volatile\..+\.host_name$/;

/** A new generation ID tells the guest that it was rolled back. */
function nextGeneration(instance: InstanceRecord): InstanceRecord {
  const generation = { 'volatile.uuid.generation': randomUUID() };
  return {
    ...instance,
    config: { ...instance.config, ...generation },
    expandedConfig: { ...instance.expandedConfig, ...generation },
  };
}

/** The instance with the content of a snapshot or backup, its own policy, and a new generation ID. Every restore passes here. */
export function restoredFrom(
  view: View,
  instance: InstanceRecord,
  snapshot: Pick<InstanceSnapshotRecord, 'config' | 'devices' | 'description'>,
  rewind: Rewind,
): InstanceRecord {
  const trusted = withTrustedVolatile(getProject(view, instance.project), instance.type, snapshot.config, instance.config);
  const remembered = Object.entries(trusted).filter(([key]) => !isCurrentState(key) && !HOST_NAME.test(key));
  const present = Object.entries(instance.config).filter(([key]) => isCurrentState(key));
  const config: ConfigMap = {
    ...withOwnIdentity(view, withPresentPolicy(instance, Object.fromEntries([...remembered, ...present]), rewind), instance),
    'volatile.uuid.generation': randomUUID(),
  };
  const withRoot = snapshotDevices(snapshot, instance.profileContents, rootDisk(instance.expandedDevices));
  const devices = withDependentsOf(instance, restorableDevices(view, instance, withPresentDiskPolicy(instance, withRoot, rewind)));
  const expanded = expand({ config, devices }, inheritedBy(instance));
  return withVolatile(view, {
    ...instance,
    description: snapshot.description,
    config,
    devices,
    expandedConfig: expanded.config,
    expandedDevices: expanded.devices,
  });
}

/**
 * A dependent disk keeps its present volume, which may have been renamed, moved or copied since the snapshot. A volume that is no longer
 * dependent does not become so again.
 */
function withDependentsOf(instance: InstanceRecord, remembered: DevicesMap): DevicesMap {
  const follow = (name: string, disk: ConfigMap): ConfigMap => {
    if (!isDependentDisk(disk)) return disk;
    const { dependent: _dependent, ...plain } = disk;
    const present = instance.devices[name];
    if (present === undefined || !isDependentDisk(present)) return plain;
    return withVolume(disk, { pool: present['pool'] ?? '', name: volumeNameOf(present) });
  };
  return Object.fromEntries(Object.entries(remembered).map(([name, device]) => [name, follow(name, device)]));
}
