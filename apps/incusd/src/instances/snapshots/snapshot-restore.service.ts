import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { ORIGIN_KEY } from '@incus/db/repositories/evacuation-origins.repository.js';
import { findInstanceSnapshot, type InstanceSnapshotRecord } from '@incus/db/repositories/instance-snapshots.repository.js';
import {
  expand,
  findInstanceById,
  type InstanceRecord,
  setInstanceStateful,
  updateInstance,
} from '@incus/db/repositories/instances.repository.js';
import { isNicAddressesKey } from '@incus/db/repositories/nic-addresses.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { demandReferences } from '../../access/referenced-objects.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volume-snapshots.port.js';
import { StoreOf } from '../../store.port.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { LiveUpdate } from '../update/live-update.service.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceStartService } from '../lifecycle/instance-start.service.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootDisk, rootPool } from '../core/device-selectors.js';
import { withRootDisk } from '../placement/relocation-plan.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { GROUP_KEY } from '../core/placement-facts.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { READY_KEY, withVolatile } from '../spec/volatile-keys.js';
import { SnapshotRecovery } from '../intents/snapshot-recovery.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { withTrustedVolatile } from '../admission/guarded-volatile.js';
import { admit } from '../admission/instance-admission.js';
import { afterRestart } from '../lifecycle/failed-restart.js';
import { ForeignObjects } from '../../volumes/foreign-objects.port.js';
import { DiskSizes } from '../guest/disk-sizes.js';

/**
 * Makes an instance what it was when a snapshot was taken: files, configuration, devices. The former files are kept
 * aside until the rows are committed; a note with the new generation tells the next start which of both belong to them.
 */
@Injectable()
export class SnapshotRestoreService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly interrupted: SnapshotRecovery,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumeSnapshots private readonly volumes: InstanceVolumeSnapshots,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Inject(DiskSizes) private readonly sizes: DiskSizes,
  ) {}

  /**
   * An instance that runs is stopped for it and started again.
   *
   * @param wanted.name With or without the instance's name in front.
   * @param wanted.diskOnly Files come back, configuration stays.
   */
  async restore(
    caller: Caller,
    instanceId: number,
    { name, stateful, diskOnly }: { readonly name: string; readonly stateful: boolean; readonly diskOnly: boolean },
    signal: AbortSignal,
  ): Promise<void> {
    await this.runtime.exclusive(instanceId, 'restore', async () => {
      const instance = this.current(instanceId);
      const snapshotName = name.includes('/') ? name.slice(name.indexOf('/') + 1) : name;
      const snapshot = this.store.readNow((view) => findInstanceSnapshot(view, instanceId, snapshotName));
      // Not `not-found`: it is the restoring that failed, the instance is there.
      if (snapshot === undefined || (name.includes('/') && !name.startsWith(`${instance.name}/`))) {
        throw invalid(`Snapshot ${name.includes('/') ? name : `${instance.name}/${name}`} does not exist`);
      }
      if (stateful && !snapshot.stateful) throw invalid('Stateful snapshot restore requested but snapshot is stateless');
      const restored = diskOnly ? nextGeneration(instance) : this.store.readNow((view) => restoredFrom(view, instance, snapshot));
      this.store.readNow((view) => demandReferences(view, caller, instance.project, restored, instance));
      if (rootPool(restored.expandedDevices) !== rootPool(instance.expandedDevices)) {
        throw invalid('Cannot update root disk device pool name');
      }
      const stored = { ...instance.expandedConfig, ...snapshot.config };
      const origin = {
        before: instance,
        stored,
        knownDevices: { ...instance.expandedDevices, ...snapshot.devices },
        trusted: restored.config,
      };
      this.store.readNow((view) => admit(view, this.checks, restored, origin));
      await this.checks.knownToMembers(restored, instance);
      await this.foreign.check(this.specs.volumeOf(instance), { action: 'restore', snapshot: snapshot.name });
      const wasRunning = this.runtime.isRunning(instanceId);
      if (wasRunning) await this.stops.interrupt(instance, KILL);
      await this.whileStopped(caller, { wasRunning, stateful }, instanceId, signal, () =>
        this.replace(caller, instance, restored, { ...snapshot, stateful }, signal),
      );
    });
  }

  /** Starts again what ran before, restored or, when that failed, as it was. */
  private async whileStopped(
    caller: Caller,
    { wasRunning, stateful }: { readonly wasRunning: boolean; readonly stateful: boolean },
    instanceId: number,
    signal: AbortSignal,
    work: () => Promise<void>,
  ): Promise<void> {
    try {
      await work();
    } catch (error) {
      throw wasRunning ? await afterRestart(error, this.starts.start(caller, this.current(instanceId), signal)) : error;
    }
    if (wasRunning || stateful) await this.starts.start(caller, this.current(instanceId), signal, { isStateful: stateful });
  }

  private async replace(
    caller: Caller,
    instance: InstanceRecord,
    restored: InstanceRecord,
    /** Stateful when its memory is to be used as well. */
    snapshot: InstanceSnapshotRecord,
    signal: AbortSignal,
  ): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const generation = restored.config['volatile.uuid.generation'] ?? '';
    const note = { kind: 'restore', value: generation } as const;
    await this.interrupted.settleEarlier(instance);
    const steps = async (undo: Undo): Promise<void> => {
      // The disk of a machine may have grown since: the former one comes back with its size.
      const keepsSize = !INSTANCE_TYPES[instance.type].sharesKernel;
      undo.add('tell the networks of the former interfaces', () => this.live.apply(restored, instance, { keepsSize }));
      await this.live.apply(instance, restored, { keepsSize });
      await this.volumes.restore(volume, snapshot.name, signal);
      undo.add('bring back the former content', () => this.volumes.undoRestore(volume));
      if (keepsSize) await this.live.resizeRoot(instance, restored, undo);
      await this.volumes.requireCountedSize(this.specs.volumeOf(restored));
      await this.store.transaction(async (tx) => {
        await updateInstance(tx, instance.id, effectiveProject(tx, instance.project, 'profiles'), restored);
        // Memory that was kept belongs to the former disks.
        await setInstanceStateful(tx, instance.id, snapshot.stateful);
        await this.volumes.restoreRow(tx, volume, snapshot.name);
        tx.emit(eventOf(caller, 'instance-restored', instance, { snapshot: `${instance.name}/${snapshot.name}` }));
      });
    };
    await this.intents.run(volume, note, steps, () => this.volumes.finishRestore(volume));
    await this.sizes.reconcileRoot(instance.id, { overrides: true });
    await this.live.reattach(instance, restored);
  }

  private current(instanceId: number): InstanceRecord {
    const instance = this.store.readNow((view) => findInstanceById(view, instanceId));
    if (instance === undefined) throw notFound('Instance not found');
    return instance;
  }
}

/** Keys that tell of the present, whatever the snapshot remembers. */
const OF_THE_PRESENT = ['volatile.last_state.power', READY_KEY, ORIGIN_KEY, GROUP_KEY];
const isOfThePresent = (key: string): boolean => OF_THE_PRESENT.includes(key) || isNicAddressesKey(key);
/** Names of host interfaces are chosen at each start. */
const HOST_NAME = /^volatile\..+\.host_name$/;

/** The same instance; guests notice by the new generation that time was turned back. */
function nextGeneration(instance: InstanceRecord): InstanceRecord {
  const generation = { 'volatile.uuid.generation': randomUUID() };
  return {
    ...instance,
    config: { ...instance.config, ...generation },
    expandedConfig: { ...instance.expandedConfig, ...generation },
  };
}

/** What it is by its snapshot, with a new generation. */
function restoredFrom(view: View, instance: InstanceRecord, snapshot: InstanceSnapshotRecord): InstanceRecord {
  const trusted = withTrustedVolatile(getProject(view, instance.project), instance.type, snapshot.config, instance.config);
  const remembered = Object.entries(trusted).filter(([key]) => !isOfThePresent(key) && !HOST_NAME.test(key));
  const present = Object.entries(instance.config).filter(([key]) => isOfThePresent(key));
  const config: ConfigMap = {
    ...withOwnIdentity(view, Object.fromEntries([...remembered, ...present]), instance),
    'volatile.uuid.generation': randomUUID(),
  };
  const devices = withRootDisk(snapshot, instance.profileContents, rootDisk(instance.expandedDevices));
  const expanded = expand({ config, devices }, instance.profileContents);
  return withVolatile(view, {
    ...instance,
    description: snapshot.description,
    config,
    devices,
    expandedConfig: expanded.config,
    expandedDevices: expanded.devices,
  });
}
