import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { StorageVolume, StorageVolumesPost, StorageVolumeState } from '@incus/api/storage/storage-volume.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject, findProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  findVolumeSnapshot,
  listVolumeSnapshots,
  snapshotsByVolume,
  type StorageVolumeSnapshotRecord,
} from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import {
  deleteStorageVolume,
  getStorageVolume,
  imageFingerprints,
  insertStorageVolume,
  listVolumeIds,
  listVolumesByIds,
  type VolumeTypeName,
  type StorageVolumeRecord,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { customVolumeUsers } from '@incus/db/repositories/storage/volume-users.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { visibleVolumeConfig } from '../../core/access/secret-keys.js';
import { authorizerOf } from '../../core/access/authorizer.js';
import { sees, seesInherited, seesPath } from '../../core/access/rights.js';
import { clock } from '../../core/clock.js';
import type { Slices } from '../../core/http/streamed-list.js';
import { inTurns, SLICE } from '../../core/sliced-read.js';
import { requireOnMember } from '../../core/member/volume-member.js';
import { StoreOf } from '../../core/store.port.js';
import { checkFree, findVolume, requestedContent, volumeEvent } from './custom-volumes.js';
import { DaemonVolumes } from './daemon-storage-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { type NamedVolume, projectOfVolume, refOf, volumeType } from '../core/volume-names.js';
import { snapshotAsVolume, volumeSnapshotEvent } from './volume-snapshot-render.js';
import { VolumeLocks } from './volume-locks.js';
import { admitVolume } from '@incus/db/repositories/admission/admission.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { newVolumeConfig } from './volume-checks.js';
import { ownerOfDependent, withoutDependentKey } from '@incus/db/repositories/storage/dependent-volumes.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { effect, shownVolume } from '../../core/changes/participant.js';
import { ifAnswering } from '../../core/stalls.js';
import { warnOfIdleSchedule } from '../snapshots/idle-schedules.js';

@Injectable()
export class StorageVolumesService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @param type Undefined: of every type. */
  async *list(caller: Caller, pool: string, type: string | undefined): Slices<StorageVolume> {
    const types = type === undefined ? TYPES_IN_ORDER : [volumeType(type)];
    const { shown, ids } = await this.store.read((view) => {
      const { id } = getStoragePool(view, this.mounts.memberId(view), pool);
      const projectOf = (one: VolumeTypeName): string | undefined =>
        caller.allProjects || one === 'image' ? undefined : projectOfVolume(view, caller.project, one);
      const isShown = this.shownIn(caller, view);
      return { shown: isShown, ids: types.map((one) => listVolumeIds(view, id, one, projectOf(one))) };
    });
    for await (const slice of inTurns(([] as number[]).concat(...ids), SLICE))
      yield this.store.readNow((view) => {
        const snapshots = snapshotsByVolume(view, slice);
        return listVolumesByIds(view, slice)
          .filter((volume) => volume.pool === pool && shown(volume))
          .flatMap((volume) => [
            this.render(caller, view, volume),
            ...[...(snapshots.get(volume.id) ?? [])].sort(byName).map((snapshot) => this.renderSnapshot(caller, view, volume, snapshot)),
          ]);
      });
  }

  async get(caller: Caller, named: NamedVolume): Promise<StorageVolume> {
    const { parent, snapshot } = splitSnapshotName(named.name);
    return this.store.read((view) => {
      const volume = this.find(caller, view, { ...named, name: parent });
      if (snapshot === undefined) return this.render(caller, view, volume);
      const found = findVolumeSnapshot(view, volume.id, snapshot);
      if (found === undefined) throw notFound('Storage pool volume not found', coded('missing volume'));
      return this.renderSnapshot(caller, view, volume, found);
    });
  }

  async state(caller: Caller, named: NamedVolume): Promise<StorageVolumeState> {
    if (volumeType(named.type) === 'image') throw invalid(`Invalid storage volume type ${quote(named.type)}`);
    const volume = await this.store.read((view) => {
      try {
        return this.find(caller, view, named);
      } catch (cause) {
        throw explainMissing(view, caller, named, cause);
      }
    });
    const used = await ifAnswering(volume, () => {
      const { driver, spec } = this.mounts.usable(volume.pool);
      return driver.volumes.usageBytes(spec, refOf(volume));
    });
    if (used === undefined) return { usage: null };
    return { usage: { used, total: await this.store.read((view) => rootSizeBytes(view, volume)) } };
  }

  /** Creates an empty volume. Copies, imports and migrations have their own services. */
  async create(caller: Caller, pool: string, post: StorageVolumesPost): Promise<void> {
    const contentType = requestedContent(post);
    if (contentType === 'iso') throw new Fault('internal', 'Size cannot be zero');
    if (isTrue(post.config['dependent']))
      throw invalid(`Config key 'dependent' cannot be set on creation. Set it on the disk of an instance`);
    const { driver, spec } = this.mounts.usable(pool);
    const { project, nodeId } = await this.store.read((view) => ({
      project: effectiveProject(view, caller.project, 'storage.volumes'),
      nodeId: this.mounts.memberId(view),
    }));
    const key = { pool, project, type: 'custom', name: post.name, nodeId, contentType } as const;
    const config = newVolumeConfig({ driver, spec }, this.mounts, post);
    await this.store.read((view) => {
      checkFree(view, key);
      admitVolume(view, { ...key, config });
    });
    const apply = (): Promise<void> => driver.volumes.create(spec, { ...refOf(key), config }, caller.signal);
    const rows = async (tx: Tx): Promise<void> => {
      // Features may have changed since.
      if (effectiveProject(tx, caller.project, 'storage.volumes') !== project)
        throw conflict('The project was changed during the request; try again');
      this.requireCreated(tx, pool);
      await insertStorageVolume(tx, { ...key, description: post.description, createdAt: clock.timestamp(), config });
      tx.emit(volumeEvent(caller, 'storage-volume-created', key, { type: 'custom' }));
    };
    await this.locks.run(key, () => this.changes.run([{ records: [{ kind: 'volume-creation', volume: key }], apply, rows }]));
    this.store.readNow((view) => warnOfIdleSchedule(view, caller, { ...key, kind: 'volume', config }));
  }

  /** The row goes first: from then on nothing can start to use the volume. */
  async remove(caller: Caller, named: NamedVolume): Promise<void> {
    const type = volumeType(named.type);
    const { driver, spec } = this.mounts.usable(named.pool);
    const volume = await this.removable(caller, named);
    // Workflows and the clean-up of drills call this without passing the member router.
    this.store.readNow((view) => requireOnMember(view, this.mounts.memberId(view), volume));
    const unused = (view: View): StorageVolumeRecord => this.unused(view, volume);
    const rows = async (tx: Tx): Promise<void> => {
      const found = unused(tx);
      for (const { name } of listVolumeSnapshots(tx, found.id))
        tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-deleted', found, name));
      await deleteStorageVolume(tx, found.id);
      tx.emit(volumeEvent(caller, 'storage-volume-deleted', found));
    };
    const remove = async (): Promise<void> => {
      await this.store.read(unused);
      // An unpacked image is a cache: the pool sets it aside where it can.
      await this.foreign.check(volume, { action: 'delete', setsAside: type === 'image' });
      if (type === 'custom')
        return this.changes.runFor({ kind: 'volume', action: 'delete', object: volume, caller }, [
          { removes: [{ kind: 'volume-creation', volume }], rows },
        ]);
      await this.store.transaction(rows);
      await driver.images.delete(spec, volume.name);
    };
    await this.locks.run(volume, remove, { urgent: 'delete', givesUp: true });
  }

  /** @throws Fault as {@link remove} would */
  async planRemoval(caller: Caller, named: NamedVolume): Promise<ChangeEffect[]> {
    const found = await this.removable(caller, named);
    const volume = this.store.readNow((view) => this.unused(view, found));
    if (volume.type === 'image') return [effect('delete', 'volume', shownVolume(volume), 'an unpacked image')];
    await this.foreign.check(volume, { action: 'delete' });
    return [
      effect('delete', 'volume', shownVolume(volume)),
      ...this.changes.effectsOf({ kind: 'volume', action: 'delete', object: volume, caller }),
    ];
  }

  private async removable(caller: Caller, named: NamedVolume): Promise<StorageVolumeRecord> {
    const volume = await this.store.read((view) => this.find(caller, view, named));
    if (volume.type !== 'custom' && volume.type !== 'image')
      throw invalid(`Storage volumes of type ${quote(volume.type)} cannot be deleted with the storage API`);
    return volume;
  }

  private unused(view: View, volume: StorageVolumeRecord): StorageVolumeRecord {
    const found = getStorageVolume(view, volume);
    if (found.type === 'custom' && this.users(view, found).length > 0) throw invalid('The storage volume is still in use', coded('in-use'));
    return found;
  }

  /** Which volumes of a pool belong to what the caller asked for. */
  private shownIn(caller: Caller, view: View): (volume: StorageVolumeRecord) => boolean {
    const isSeen = this.seenBy(caller, view);
    if (caller.allProjects) return isSeen;
    const { name } = getProject(view, caller.project);
    const custom = effectiveProject(view, name, 'storage.volumes');
    // Image volumes are a cache that all projects share: a project sees those of its own images.
    const images = imageFingerprints(view, name);
    const isThere = (volume: StorageVolumeRecord): boolean =>
      volume.type === 'image' ? images.has(volume.name) : volume.project === (volume.type === 'custom' ? custom : name);
    return authorizerOf(caller).projects?.has(name) === false || caller.scriptlet !== undefined
      ? (volume) => isThere(volume) && isSeen(volume)
      : isThere;
  }

  /** Which volumes of all projects the caller may see. */
  private seenBy(caller: Caller, view: View): (volume: StorageVolumeRecord) => boolean {
    const { projects } = authorizerOf(caller);
    if (projects === undefined && caller.scriptlet === undefined) return () => true;
    const seesCustom = seesInherited(view, caller, 'storage.volumes');
    const images = new Set([...(projects ?? [])].flatMap((project) => [...imageFingerprints(view, project)]));
    return ({ type, project, name, pool }) =>
      type === 'image'
        ? (projects === undefined || images.has(name)) && (caller.scriptlet?.allows('can_view', { type: 'image', project, name }) ?? true)
        : type === 'custom'
          ? seesCustom(project, `${pool}/custom/${name}`)
          : sees(caller, 'storage_volume', project, `${pool}/${type}/${name}`);
  }

  private find(caller: Caller, view: View, named: NamedVolume): StorageVolumeRecord {
    return findVolume(view, this.mounts.memberId(view), caller.project, named);
  }

  private requireCreated(view: View, pool: string): void {
    if (getStoragePool(view, this.mounts.memberId(view), pool).status !== 'Created')
      throw notFound('Storage pool not found', coded('missing storage pool'));
  }

  private users(view: View, volume: StorageVolumeRecord): readonly { readonly project: string; readonly path: readonly string[] }[] {
    switch (volume.type) {
      case 'container':
      case 'virtual-machine':
        return [{ project: volume.project, path: ['instances', volume.name] }];
      case 'image':
        return [{ project: volume.project, path: ['images', volume.name] }];
      case 'custom':
        if (this.daemonVolumes.uses(volume)) return [{ project: DEFAULT_PROJECT, path: [] }];
        return customVolumeUsers(view, volume).map((user) => ({ project: user.project, path: [user.kind, user.name] }));
      default:
        return volume.type satisfies never;
    }
  }

  private renderSnapshot(caller: Caller, view: View, volume: StorageVolumeRecord, snapshot: StorageVolumeSnapshotRecord): StorageVolume {
    const ofInstance = volume.type === 'container' || volume.type === 'virtual-machine';
    const users =
      ofInstance && sees(caller, 'instance', volume.project, volume.name)
        ? [link(volume.project, 'instances', volume.name, 'snapshots', snapshot.name)]
        : [];
    const config = visibleVolumeConfig(caller, volume, snapshot.config);
    return snapshotAsVolume(this.render(caller, view, volume), { ...snapshot, config }, users);
  }

  /** A fragment names the key of this member that uses the volume, as in `/1.0?target=one#storage.images_volume`. */
  private serverKeyLinks(view: View, volume: StorageVolumeRecord): string[] {
    const key = volume.type === 'custom' && volume.project === DEFAULT_PROJECT ? this.daemonVolumes.keyOf(volume) : undefined;
    if (key === undefined) return [];
    const member = findNodeById(view, this.mounts.memberId(view))?.name ?? 'none';
    if (![member, 'none', ''].includes(volume.location)) return [];
    return [`/1.0${member === 'none' ? '' : `?target=${encodeURIComponent(member)}`}#${key}`];
  }

  render(caller: Caller, view: View, volume: StorageVolumeRecord): StorageVolume {
    // The daemon itself is a user without a path.
    const all = this.users(view, volume);
    const users = all.filter((user) => user.path.length > 0 && seesPath(caller, user.project, user.path));
    const isDependent = all.length > 0 && ownerOfDependent(view, volume) !== undefined;
    const config = visibleVolumeConfig(caller, volume, volume.config);
    return {
      config: isDependent ? { ...config, dependent: 'true' } : withoutDependentKey(config),
      description: volume.description,
      name: volume.name,
      type: volume.type,
      used_by: [...users.map((user) => link(user.project, ...user.path)), ...this.serverKeyLinks(view, volume)],
      location: volume.location,
      content_type: volume.contentType,
      project: volume.project,
      created_at: volume.createdAt,
    };
  }
}

/** The `size` of the instance's root disk in bytes. Incus reports no total for other volumes. */
function rootSizeBytes(view: View, { type, project, name }: StorageVolumeRecord): number {
  if (type !== 'container' && type !== 'virtual-machine') return 0;
  const devices = Object.values(findInstance(view, project, name)?.expandedDevices ?? {});
  const root = devices.find((device) => device['type'] === 'disk' && device['path'] === '/' && (device['source'] ?? '') === '');
  return sizeOf(root ?? {}) ?? 0;
}

const TYPES_IN_ORDER: readonly VolumeTypeName[] = ['container', 'custom', 'image', 'virtual-machine'];

/** In Incus' order among volumes. */
const byName = (a: { readonly name: string }, b: { readonly name: string }): number => (a.name < b.name ? -1 : 1);

/** Incus has a longer message for a missing volume when its state is requested. */
function explainMissing(view: View, caller: Caller, named: NamedVolume, cause: unknown): unknown {
  if (!(cause instanceof Fault) || cause.kind !== 'not-found' || findProject(view, caller.project) === undefined) return cause;
  if (cause.message !== 'Storage pool volume not found') return cause;
  const project = projectOfVolume(view, caller.project, volumeType(named.type));
  const what = `Storage volume ${quote(named.name)} in project ${quote(project)} of type ${quote(named.type)}`;
  return notFound(`${what} does not exist on pool ${quote(named.pool)}: Storage volume not found`, coded('missing volume'));
}
