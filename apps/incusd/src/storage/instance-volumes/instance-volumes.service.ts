import { Inject, Injectable } from '@nestjs/common';
import { Fault, notImplemented } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  deleteStorageVolume,
  findStorageVolume,
  getStorageVolume,
  insertStorageVolume,
  renameStorageVolume,
  type StorageVolumeRecord,
  updateStorageVolume,
  type VolumeKey,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Handover } from '@incus/drivers/storage/contract/handover.js';
import type { Fill, PoolSpec, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { ImageFiles, ProgressReport } from '@incus/drivers/storage/contract/images.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import type { ReceiveRequest } from '@incus/drivers/storage/contract/backups.js';
import { COPIED_KEY, withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import { isExclusivePool } from '@incus/drivers/storage/registry.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { StoreOf } from '../../core/store.port.js';
import { capabilitiesOf, requireFreeName, type UsablePool } from '../core/usable-pool.js';
import { HeldVolumes } from '../custom-volumes/held-volumes.js';
import { InstanceLinks } from './instance-links.js';
import type { AttachedName, AttachedVolume, FilledVolume, InstanceVolume, InstanceVolumes } from './instance-volumes.port.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf as customRef } from '../core/volume-names.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { DependentArrivals } from '../dependents/dependent-arrivals.js';
import { DependentRemoval } from '../dependents/dependent-removal.js';
import { type RootVolume, instanceSubject } from '../../core/changes/records.js';
import { Recovery } from '../../core/changes/recovery.js';
import { ifAnswering } from '../../core/stalls.js';

const refOf = (volume: Pick<InstanceVolume, 'type' | 'key'>): VolumeRef => ({ type: volume.type, diskName: volume.key });

/** The volume's own keys, with the sizes of its root disk. */
export const configOf = (volume: InstanceVolume, pool: PoolSpec): Readonly<Record<string, string>> => ({
  ...(volume.config ?? pool.storedVolume?.(refOf(volume))?.config),
  size: volume.size ?? '',
  'size.state': volume.stateSize ?? '',
});

/** As {@link configOf}, for a new volume, whose size the pool may preset. */
export const limitsOf = (volume: InstanceVolume, pool: PoolSpec): Readonly<Record<string, string>> =>
  configOf({ ...volume, size: volume.size || pool.config['volume.size'] }, pool);

/** The volumes of instances: a directory in the pool, and a link to it. */
@Injectable()
export class InstanceVolumesService implements InstanceVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceLinks) private readonly links: InstanceLinks,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(HeldVolumes) private readonly held: HeldVolumes,
    @Inject(DependentArrivals) readonly arrivals: DependentArrivals,
    @Inject(DependentRemoval) readonly removal: DependentRemoval,
    @Inject(Recovery) private readonly recovery: Recovery,
  ) {}

  checkPool(pool: string): void {
    this.mounts.usable(pool);
  }

  poolNames(): readonly string[] {
    return this.mounts.namesWithVolumes;
  }

  initialConfig(volume: InstanceVolume, config: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const filled = withPoolPresets(spec.config, volume.type, config);
    driver.volumes.validate(volume.type, filled, volume.name);
    return filled;
  }

  async insert(tx: Tx, volume: InstanceVolume, config: Readonly<Record<string, string>>): Promise<void> {
    const nodeId = this.mounts.memberId(tx);
    const pool = getStoragePool(tx, nodeId, volume.pool);
    if (pool.status !== 'Created') throw new Fault('unavailable', 'Storage pool is unavailable on this server');
    const filled = this.initialConfig(volume, config);
    const contentType = INSTANCE_TYPES[volume.type].volumeContent;
    await insertStorageVolume(tx, { ...volume, nodeId, contentType, description: '', createdAt: clock.timestamp(), config: filled });
  }

  async removeRow(tx: Tx, volume: InstanceVolume): Promise<void> {
    const row = findStorageVolume(tx, volume);
    if (row !== undefined) await deleteStorageVolume(tx, row.id);
  }

  async renameRow(tx: Tx, volume: InstanceVolume, newName: string): Promise<void> {
    await renameStorageVolume(tx, getStorageVolume(tx, volume).id, newName);
  }

  requireFree(volume: InstanceVolume): Promise<void> {
    return requireFreeName(this.mounts.usable(volume.pool), refOf(volume));
  }

  async create(
    volume: InstanceVolume,
    content: ImageFiles | Fill | undefined,
    ownerUid: number,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const ref = refOf(volume);
    await Undo.run(async (undo) => {
      const wanted = { ...ref, config: limitsOf(volume, spec), privileged: ownerUid === 0 };
      if (content === undefined || typeof content === 'function') await driver.volumes.create(spec, wanted, signal, content);
      else await driver.images.createVolume(spec, wanted, content, onProgress, signal);
      undo.add('remove the volume', () => driver.volumes.delete(spec, ref));
      const { listsImages, cachesImages } = capabilitiesOf({ driver, spec });
      const isListed = listsImages && cachesImages;
      if (isListed && content !== undefined && typeof content !== 'function') await this.showImage(volume, content.fingerprint);
      await driver.volumes.prepare(spec, ref, ownerUid);
      await this.links.link(volume, driver.volumes.path(spec, ref));
    });
  }

  async receive(volume: InstanceVolume, request: ReceiveRequest, ownerUid: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    if (driver.backups === undefined) throw notImplemented(`streams to pools of driver ${driver.definition.name}`);
    await driver.backups.receive(spec, { ...refOf(volume), config: limitsOf(volume, spec), privileged: ownerUid === 0 }, request);
    await Undo.run(async (undo) => {
      undo.add('remove the volume', () => this.remove(volume));
      await driver.volumes.prepare(spec, refOf(volume), ownerUid);
      await this.links.link(volume, driver.volumes.path(spec, refOf(volume)));
      await this.links.followSnapshots(volume, driver.snapshots.directory(spec, refOf(volume)));
    });
  }

  async remove(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const ref = refOf(volume);
    await this.links.unlink(volume, driver.volumes.path(spec, ref));
    for (const snapshot of await driver.snapshots.list(spec, ref)) await driver.snapshots.delete(spec, { ...ref, snapshot });
    await this.links.unlinkSnapshots(volume, driver.snapshots.directory(spec, ref));
    await driver.volumes.delete(spec, ref);
  }

  async link(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await this.links.link(volume, driver.volumes.path(spec, refOf(volume)));
    await this.links.followSnapshots(volume, driver.snapshots.directory(spec, refOf(volume)));
  }

  async rename(volume: InstanceVolume, newName: string, newKey: string): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const renamed = { ...volume, name: newName, key: newKey };
    await Undo.run(async (undo) => {
      await driver.volumes.rename(spec, refOf(volume), refOf(renamed));
      undo.add('rename the volume back', () => driver.volumes.rename(spec, refOf(renamed), refOf(volume)));
      await this.followRename(volume, renamed);
    });
  }

  async finishRename(from: InstanceVolume, to: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(from.pool);
    await driver.volumes.finishRename(spec, refOf(from), refOf(to));
    if (!(await driver.volumes.exists(spec, refOf(from)))) await this.followRename(from, to);
  }

  async setSize(volume: InstanceVolume): Promise<void> {
    await this.recovery.beforeUse(instanceSubject(volume));
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.setSize(spec, { ...refOf(volume), config: configOf(volume, spec) });
  }

  async setOwner(volume: InstanceVolume, ownerUid: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.prepare(spec, refOf(volume), ownerUid);
  }

  isOwned(view: View, volume: RootVolume): boolean {
    const { pool, project, name, type } = volume;
    const row = findStorageVolume(view, { pool, project, name, type });
    return row !== undefined && (row.nodeId === this.mounts.memberId(view) || (this.mounts.isUsable(pool) && this.isShared(volume)));
  }

  isShared({ pool }: Pick<InstanceVolume, 'pool'>): boolean {
    return capabilitiesOf(this.mounts.usable(pool)).shared;
  }

  async release(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    await this.links.unlink(volume, driver.volumes.path(spec, refOf(volume)));
    await this.links.unlinkSnapshots(volume, driver.snapshots.directory(spec, refOf(volume)));
    await driver.volumes.deactivate(spec, refOf(volume));
  }

  async prepareHandover(volume: InstanceVolume): Promise<Handover | undefined> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return driver.volumes.prepareHandover?.(spec, refOf(volume));
  }

  async takeOver(volume: InstanceVolume, formerMember: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    // The start tries again if the rest fails, and needs the link.
    await this.link(volume);
    await driver.volumes.undoRestore({ ...spec, member: `${formerMember}` }, refOf(volume));
    if (isExclusivePool(spec)) await driver.volumes.activate(spec, refOf(volume));
    await this.link(volume);
  }

  isExclusive({ pool }: Pick<InstanceVolume, 'pool'>): boolean {
    return isExclusivePool(this.mounts.usable(pool).spec);
  }

  async lend(volume: InstanceVolume | undefined, attached: readonly AttachedName[]): Promise<void> {
    for (const one of this.heldAmong(attached)) await this.held.lend(one);
    if (volume === undefined) return;
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.lend?.(spec, refOf(volume));
  }

  async borrow(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void> {
    for (const one of this.heldAmong(attached)) this.held.expectArrival(one);
    const { driver, spec } = this.mounts.usable(volume.pool);
    if (isExclusivePool(spec)) await driver.volumes.borrow?.(spec, refOf(volume));
  }

  async concludeMigration(volume: InstanceVolume, attached: readonly AttachedName[], isHere: boolean): Promise<void> {
    const isHeld = isHere && isExclusivePool(this.mounts.usable(volume.pool).spec);
    await Promise.all([isHeld && this.reach(volume), ...this.heldAmong(attached).map((one) => this.held.concludeArrival(one, isHere))]);
  }

  private heldAmong(attached: readonly AttachedName[]): StorageVolumeRecord[] {
    return this.rowsOf(attached.filter(({ pool }) => this.mounts.isUsable(pool) && isExclusivePool(this.mounts.usable(pool).spec)));
  }

  private rowsOf(attached: readonly AttachedName[]): StorageVolumeRecord[] {
    return attached.flatMap(({ pool, project, name }) =>
      this.store.readNow(
        (view) =>
          findStorageVolume(view, { pool, project: effectiveProject(view, project, 'storage.volumes'), type: 'custom', name }) ?? [],
      ),
    );
  }

  async reach(volume: InstanceVolume): Promise<void> {
    await this.recovery.beforeUse(instanceSubject(volume));
    const { driver, spec } = this.mounts.usable(volume.pool);
    await driver.volumes.activate(spec, refOf(volume));
  }

  async revive(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void> {
    for (const [{ driver, spec }, ref] of this.onNetwork(volume, attached)) await driver.volumes.revive?.(spec, ref);
  }

  async writeBack(volume: InstanceVolume, attached: readonly AttachedName[]): Promise<void> {
    await Promise.all(this.onNetwork(volume, attached).map(async ([{ driver, spec }, ref]) => driver.volumes.writeBack?.(spec, ref)));
  }

  /** The volumes of an instance that are in usable pools on the network. */
  private onNetwork(volume: InstanceVolume, attached: readonly AttachedName[]): (readonly [UsablePool, VolumeRef])[] {
    const isRemote = ({ pool }: { readonly pool: string }): boolean =>
      this.mounts.isUsable(pool) && this.mounts.usable(pool).driver.definition.remote;
    return [
      ...[volume].filter(isRemote).map((root) => [this.mounts.usable(root.pool), refOf(root)] as const),
      ...this.rowsOf(attached.filter(isRemote)).map((row) => [this.mounts.usable(row.pool), customRef(row)] as const),
    ];
  }

  path(volume: InstanceVolume): string {
    const { driver, spec } = this.mounts.forPaths(volume.pool);
    return driver.volumes.path(spec, refOf(volume));
  }

  async usageBytes(volume: InstanceVolume): Promise<number | undefined> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return ifAnswering(volume, () => driver.volumes.usageBytes(spec, refOf(volume)));
  }

  async delegate(key: VolumeKey): Promise<string | undefined> {
    const { driver, spec } = this.mounts.usable(key.pool);
    if (driver.volumes.delegate === undefined) return undefined;
    const volume = this.store.readNow((view) => {
      const project = key.type === 'custom' ? effectiveProject(view, key.project, 'storage.volumes') : key.project;
      return findStorageVolume(view, { ...key, project, nodeId: this.mounts.memberId(view) });
    });
    return volume === undefined ? undefined : driver.volumes.delegate(spec, { ...customRef(volume), config: volume.config });
  }

  async custom(pool: string, project: string, name: string): Promise<AttachedVolume> {
    const { driver, spec } = this.mounts.usable(pool);
    const volume = await this.store.read((view) => {
      const key = { pool, project: effectiveProject(view, project, 'storage.volumes'), type: 'custom', name } as const;
      // As in admission: this member's volume comes before a different member's of the same name.
      return findStorageVolume(view, { ...key, nodeId: this.mounts.memberId(view) }) ?? getStorageVolume(view, key);
    });
    this.locks.daemonVolumes.refuseUse(volume);
    await this.locks.requireNoNbd(volume, { urgent: 'attach', onlyReads: volume.contentType === 'iso' });
    await this.locks.beforeUse(volume);
    await this.locks.newWriters.admit(volume);
    await this.held.activate(volume);
    return {
      path: driver.volumes.path(spec, customRef(volume)),
      content: volume.contentType,
      isUnmapped: isTrue(volume.config['security.unmapped']),
    };
  }

  async fillOnce(
    { pool, project, name, isWhole, instanceId }: FilledVolume,
    fillOf: Parameters<InstanceVolumes['fillOnce']>[1],
  ): Promise<void> {
    const find = (view: View): StorageVolumeRecord =>
      getStorageVolume(view, {
        pool,
        project: effectiveProject(view, project, 'storage.volumes'),
        type: 'custom',
        name,
        nodeId: this.mounts.memberId(view),
      });
    const volume = this.store.readNow(find);
    if (isWhole && isTrue(volume.config[COPIED_KEY])) return;
    const { driver, spec } = this.mounts.usable(pool);
    const fill = fillOf(driver.volumes.path(spec, customRef(volume)), volume.config);
    const record = async (hasContent: boolean): Promise<void> => {
      if (!hasContent || !isWhole) return;
      await this.store.transaction(async (tx) => {
        const { id, description, config } = find(tx);
        await updateStorageVolume(tx, id, { description, config: { ...config, [COPIED_KEY]: 'true' } });
      });
    };
    // An export may have the lock for hours.
    if (await fill.isDone()) return record(true);
    await this.locks.newWriters.whileQueued(volume, instanceId, () =>
      this.locks.run(volume, async () => record(await fill.run()), { onlyReads: true }),
    );
  }

  /** Inserts the row that lists a cached image among the pool's volumes. */
  private async showImage({ pool, type }: Pick<InstanceVolume, 'pool' | 'type'>, fingerprint: string): Promise<void> {
    const key = { pool, project: DEFAULT_PROJECT, type: 'image', name: fingerprint } as const;
    if (this.store.readNow((view) => findStorageVolume(view, key)) !== undefined) return;
    const createdAt = clock.timestamp();
    await this.store.transaction(async (tx) => {
      if (findStorageVolume(tx, key) !== undefined) return;
      const config = withPoolPresets(getStoragePool(tx, this.mounts.memberId(tx), pool).config, 'image', {});
      await insertStorageVolume(tx, {
        ...key,
        nodeId: this.mounts.memberId(tx),
        contentType: INSTANCE_TYPES[type].volumeContent,
        description: '',
        createdAt,
        config,
      });
    });
  }

  private async followRename(from: InstanceVolume, to: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(from.pool);
    await this.links.link(to, driver.volumes.path(spec, refOf(to)));
    await this.links.followSnapshots(to, driver.snapshots.directory(spec, refOf(to)));
    await this.links.unlink(from);
    await this.links.unlinkSnapshots(from);
  }
}
