import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid, notFound } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instance-snapshots.repository.js';
import {
  expand,
  findInstanceById,
  type InstanceRecord,
  setInstanceStateful,
  updateInstance,
} from '@incus/db/repositories/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { randomUUID } from 'node:crypto';
import { type Caller, link } from '../../access/caller.js';
import { ImageSource, isRemote, type SourceImage } from '../../images/image-source.port.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volume-snapshots.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { eventOf } from '../core/instance-events.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { withImageDefaults } from '../core/image-defaults.js';
import { requireImageDisks } from '../create/image-disks.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { SnapshotRecovery } from '../intents/snapshot-recovery.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { admit, layered } from '../admission/instance-admission.js';
import { ForeignObjects } from '../../volumes/foreign-objects.port.js';

/**
 * `POST /1.0/instances/{name}/rebuild`: replaces the instance's files with those of an image, or with none. The new files are
 * unpacked into a temporary volume first. The old ones are kept until the rows are committed.
 */
@Injectable()
export class InstanceRebuildService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(SnapshotRecovery) private readonly interrupted: SnapshotRecovery,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ImageSource private readonly images: ImageSource,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @throws Fault before an operation is created */
  async begin(caller: Caller, instance: InstanceRecord, source: InstanceSource): Promise<Operation> {
    if (source.type !== 'none' && source.type !== 'image') throw invalid(`Unknown source type ${source.type}`);
    const image = source.type === 'none' || isRemote(source) ? undefined : await this.images.find(caller, source);
    if (this.runtime.isRunning(instance.id)) throw invalid('Instance must be stopped to be rebuilt');
    return this.operations.begin(caller, {
      description: 'Rebuilding instance',
      project: instance.project,
      resources: { instances: [link(instance.project, 'instances', instance.name)] },
      run: async (operation, signal) => {
        const chosen = isRemote(source) ? await this.images.obtain(caller, source, instance.type, operation, signal) : image;
        await this.runtime.exclusive(instance.id, 'restore', () => this.rebuild(caller, instance.id, chosen, operation, signal));
      },
    });
  }

  /** Must be called inside the instance's turn. */
  private async rebuild(
    caller: Caller,
    id: number,
    image: SourceImage | undefined,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    if (this.runtime.isRunning(id)) throw invalid('Instance must be stopped to be rebuilt');
    if (image !== undefined && image.type !== instance.type)
      throw new Fault('internal', `Requested image's type "${image.type}" doesn't match instance type "${instance.type}"`);
    const kind = image === undefined ? 'Failed rebuilding as an empty instance' : 'Failed rebuilding instance from image';
    try {
      const hasSnapshots = this.store.readNow((view) => listInstanceSnapshotNames(view, instance.project, instance.name)).length > 0;
      // Incus refuses this for containers, although our drivers could keep the snapshots.
      if (instance.type === 'container' && hasSnapshots) throw new Fault('internal', 'Cannot remove a volume that has snapshots');
      await this.replace(caller, instance, image, operation, signal);
    } catch (error) {
      throw faultFrom(kind, error);
    }
    if (image !== undefined) await this.images.used(instance.project, image.fingerprint);
  }

  private async replace(
    caller: Caller,
    instance: InstanceRecord,
    image: SourceImage | undefined,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    const ownerUid = this.idMaps.rootUid(instance.type, instance.expandedConfig);
    const rebuilt = rebuiltConfig(instance, image, idmapJson(this.idMaps.of(instance.type, instance.expandedConfig)));
    const own = withImageDefaults({ ...instance, config: rebuilt }, instance.profileContents, image);
    const after = { ...instance, ...layered(own, expand(own, instance.profileContents)) };
    this.store.readNow((view) => admit(view, this.checks, after, { before: instance, trusted: after.config }));
    await this.foreign.check(volume, { action: 'replace' });
    const files = image === undefined ? undefined : await this.images.ensureLocal(image, operation);
    if (files !== undefined && instance.type === 'virtual-machine') await requireImageDisks(files, instance.name, after.expandedDevices);
    const config = this.store.readNow((view) => findStorageVolume(view, volume))?.config;
    // Instance names have no dots, so this name is free.
    const made: InstanceVolume = { ...volume, config, name: `${volume.name}.rebuild`, key: `${volume.key}.rebuild` };
    const note = { kind: 'restore', value: after.config['volatile.uuid.generation'] ?? '' } as const;
    for (const earlier of [instance, made]) await this.interrupted.settleEarlier(earlier);
    const removeMade = (): Promise<void> => this.volumes.remove(made);
    const exchange = async (): Promise<void> => {
      const steps = async (undo: Undo): Promise<void> => {
        const options = { ownerUid, still: (copy: () => Promise<void>): Promise<void> => copy(), signal };
        await this.snapshots.replace({ volume: made, snapshot: undefined }, volume, [], options);
        undo.add('restore the previous content', () => this.snapshots.undoRestore(volume));
        await this.store.transaction(async (tx) => {
          await updateInstance(tx, instance.id, effectiveProject(tx, instance.project, 'profiles'), after);
          await setInstanceStateful(tx, instance.id, false);
          tx.emit(eventOf(caller, 'instance-updated', instance));
        });
      };
      await this.intents.run(volume, note, steps, () => this.snapshots.finishRestore(volume));
    };
    await this.intents.run(
      made,
      {},
      async (undo) => {
        undo.add('remove the new content', removeMade);
        await this.volumes.create(made, files, ownerUid, () => undefined, signal);
        await exchange();
      },
      removeMade,
    );
  }
}

/** The new generation ID tells the guest that its disk was replaced. */
function rebuiltConfig({ type, config }: InstanceRecord, image: SourceImage | undefined, map: string): ConfigMap {
  // The BIOS that the former image asked for may not boot the new one, which brings its own defaults.
  const isOfFormerImage = (key: string): boolean =>
    image !== undefined && key === 'security.csm' && config[key] === config[`image.defaults.${key}`];
  const kept = Object.entries(config).filter(
    ([key]) => !key.startsWith('image.') && key !== 'volatile.base_image' && !isOfFormerImage(key),
  );
  const imageKeys = Object.entries(image?.properties ?? {}).map(([key, value]) => [`image.${key}`, value] as const);
  return keysOfType(type, {
    ...Object.fromEntries([...kept, ...imageKeys]),
    ...(image === undefined ? {} : { 'volatile.base_image': image.fingerprint }),
    'volatile.apply_template': 'create',
    'volatile.idmap.next': map,
    'volatile.last_state.idmap': '[]',
    'volatile.uuid.generation': randomUUID(),
  });
}
