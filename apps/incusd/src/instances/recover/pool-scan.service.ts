import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  instanceNameError,
  projectNameError,
  requireName,
  snapshotNameError,
  storagePoolNameError,
  storageVolumeNameError,
} from '@incus/api/values/names.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { mountPointsBelow } from '@incus/drivers/host/disks/mount.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { holdsDisk } from '@incus/drivers/disk/disk-file.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { checkLayout } from '@incus/drivers/storage/layout/layout-check.js';
import { lstat, rmdir } from '@incus/drivers/host/lanes/files.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { capabilitiesOf, type UsablePool } from '../../storage/core/usable-pool.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StorageDrivers, StorageDriversOf } from '../../storage/pools/storage-drivers.js';
import { ownerOf } from '../../storage/core/volume-names.js';
import { StoreOf } from '../../core/store.port.js';
import { Log } from '../../core/log.js';
import { knownConfig } from '../../storage/core/known-config.js';
import { inspectSnapshot, readDescription } from './description-files.js';
import { type Reconciled, reconcileDescription, type UnlistedSnapshot } from './reconciled-description.js';
import type { RecoverPool } from './recover.schema.js';
import { type FoundBucket, unknownBucket } from './found-buckets.js';
import { Journal } from '../../core/changes/journal.js';
import { placeOf } from '../../core/changes/records.js';

/** A volume that the database does not know. */
export interface FoundInstance extends Reconciled {
  readonly kind: 'instance';
  readonly type: InstanceType;
  readonly project: string;
  readonly name: string;
}

export interface FoundVolume {
  readonly kind: 'custom';
  readonly project: string;
  readonly name: string;
  readonly contentType: StorageVolumeRecord['contentType'];
  /** Names, sorted. */
  readonly snapshots: readonly string[];
}

interface Found {
  readonly volumes: readonly (FoundInstance | FoundVolume | FoundBucket)[];
  /** The volumes that cannot be recovered, each with the reason. */
  readonly problems: readonly string[];
}

export interface ScannedPool extends UsablePool, Found {
  readonly isKnown: boolean;
  /** Undoes the mount that the scan of an unknown pool made. Safe to repeat. */
  readonly leave: () => Promise<void>;
}

/** Scans pools for volumes, including pools that the database does not know. Their content is not trusted. */
@Injectable()
export class PoolScan {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  async scan(pool: RecoverPool): Promise<ScannedPool> {
    const isKnown = this.store.readNow((view) => findStoragePool(view, this.thisMember.id, pool.name) !== undefined);
    const { leave, ...usable } = isKnown ? { ...this.mounts.usable(pool.name), leave: () => Promise.resolve() } : await this.enter(pool);
    try {
      return { ...usable, isKnown, leave, ...(await this.unknownVolumes(pool.name, usable)) };
    } catch (error) {
      await leave();
      throw faultFrom(`Failed checking volumes on pool ${quote(pool.name)}`, error);
    }
  }

  private async enter(pool: RecoverPool): Promise<UsablePool & { readonly leave: () => Promise<void> }> {
    if (this.thisMember.isClustered) throw invalid('Storage pool recovery not supported when clustered');
    requireName(storagePoolNameError, pool.name);
    const driver = await this.drivers.require(pool.driver);
    const given = this.mounts.specOf(pool);
    const spec = { ...given, config: { ...given.config, ...(await driver.pools.fillConfig(given)) } };
    try {
      driver.pools.validate(spec.config);
    } catch (error) {
      throw faultFrom(`Failed config validation for unknown pool ${quote(pool.name)}`, error);
    }
    const source = spec.config['source'] ?? '';
    // Mounting creates directories, so a missing source path would become a new pool.
    if (source.startsWith('/') && !(await exists(source)))
      throw new Fault('internal', `Failed mounting pool ${quote(pool.name)}: Source path ${quote(source)} doesn't exist`);
    const wasMounted = (await mountPointsBelow(spec.path)).includes(spec.path);
    const wasThere = await exists(spec.path);
    const leave = async (): Promise<void> => {
      if (wasMounted) return;
      await driver.pools.unmount(spec);
      // An empty directory that did not exist before was only the mount point.
      if (!wasThere && source !== spec.path)
        await ifPresent(rmdir(spec.path)).catch((error: unknown) =>
          this.log.warn({ err: error, pool: pool.name }, 'could not remove the mount point of a pool'),
        );
    };
    try {
      await driver.pools.mount(spec);
    } catch (error) {
      await leave().catch((cause: unknown) => this.log.warn({ err: cause, pool: pool.name }, 'could not clean up after a failed mount'));
      throw faultFrom(`Failed mounting pool ${quote(pool.name)}`, error);
    }
    return { driver, spec, leave };
  }

  /** A damaged volume does not stop the scan, so that all problems are reported together. */
  private async unknownVolumes(pool: string, usable: UsablePool): Promise<Found> {
    // As in Incus: a gateway does not tell which of its buckets were ours, nor in which project.
    if (usable.driver.buckets !== undefined) return { volumes: [], problems: [] };
    const volumes: (FoundInstance | FoundVolume | FoundBucket)[] = [];
    const problems: string[] = [];
    const half = new Set(
      this.journal
        .list('instance-creation', 'volume-creation', 'bucket-creation')
        .map(placeOf)
        .flatMap((place) => (place.pool === pool ? [`${place.project}/${place.name}`] : [])),
    );
    for (const ref of await usable.driver.volumes.list(usable.spec)) {
      try {
        const isDisk = ref.type === 'custom' && (await holdsDisk(usable.driver.volumes.path(usable.spec, ref)));
        const owner = ownerOf(ref, isDisk);
        // A volume that is being created or removed right now is not lost.
        if (owner === undefined || half.has(`${owner.project}/${owner.name}`)) continue;
        const one =
          ref.type === 'bucket'
            ? this.bucket(usable, owner)
            : await (ref.type === 'custom' ? this.customVolume(pool, usable, ref, owner) : this.instance(pool, usable, ref, owner));
        if (one === undefined) continue;
        // Otherwise the operator would be asked to create it.
        const invalidProject =
          this.store.readNow((view) => findProject(view, one.project)) === undefined ? projectNameError(one.project) : undefined;
        if (invalidProject === undefined) volumes.push(one);
        else problems.push(`Volume ${quote(one.name)} in project ${quote(one.project)}: ${invalidProject}`);
      } catch (error) {
        problems.push((error instanceof Fault ? error : faultFrom(`Volume ${quote(ref.diskName)} in pool ${quote(pool)}`, error)).message);
      }
    }
    return { volumes, problems };
  }

  /** A pool that members share has no buckets of ours. */
  private bucket(usable: UsablePool, owner: Omit<FoundBucket, 'kind'>): FoundBucket | undefined {
    if (capabilitiesOf(usable).shared) return undefined;
    return this.store.readNow((view) => unknownBucket(view, this.thisMember.id, usable.spec.name, owner));
  }

  private async customVolume(
    pool: string,
    { driver, spec }: UsablePool,
    ref: VolumeRef,
    owner: Omit<FoundVolume, 'kind' | 'snapshots'>,
  ): Promise<FoundVolume | undefined> {
    const key = { pool, type: 'custom' as const, project: owner.project, name: owner.name, nodeId: this.thisMember.id };
    if (this.store.readNow((view) => findStorageVolume(view, key)) !== undefined) return undefined;
    try {
      requireName(storageVolumeNameError, owner.name);
      driver.volumes.validate('custom', {}, owner.name, owner.contentType);
    } catch (error) {
      throw faultFrom(`Volume ${quote(owner.name)} in project ${quote(owner.project)}`, error);
    }
    return { ...owner, kind: 'custom', snapshots: [...(await driver.snapshots.list(spec, ref))].sort() };
  }

  private async instance(
    pool: string,
    usable: UsablePool,
    ref: VolumeRef,
    { project, name }: { readonly project: string; readonly name: string },
  ): Promise<FoundInstance | undefined> {
    const { type } = ref;
    if (type !== 'container' && type !== 'virtual-machine') return undefined;
    const what = `Instance ${quote(name)} in project ${quote(project)}`;
    const { hasInstance, hasVolume } = this.store.readNow((view) => ({
      hasInstance: findInstance(view, project, name) !== undefined,
      hasVolume: findStorageVolume(view, { pool, project, name, type, nodeId: this.thisMember.id }) !== undefined,
    }));
    if (hasInstance && hasVolume) return undefined;
    if (hasInstance) throw new Fault('internal', `${what} already has instance DB record, but none for its volume in pool ${quote(pool)}`);
    if (hasVolume) throw new Fault('internal', `${what} already has storage DB record`);
    try {
      requireName(instanceNameError, name);
      return { kind: 'instance', type, project, name, ...(await describe(usable, ref, { pool, name, type })) };
    } catch (error) {
      throw faultFrom(what, error);
    }
  }
}

/** @throws Fault for a volume that is unsafe, or whose description cannot be used */
async function describe(
  usable: UsablePool,
  ref: VolumeRef,
  { pool, name, type }: { readonly pool: string; readonly name: string; readonly type: InstanceType },
): Promise<Reconciled> {
  const { driver, spec } = usable;
  const path = driver.volumes.path(spec, ref);
  const own = await readDescription(path);
  await checkLayout(path, ref);
  if (own === undefined && type === 'virtual-machine' && !(await holdsDisk(path))) throw invalid('The volume of the VM has no disk');
  const onDisk = await driver.snapshots.list(spec, ref);
  const snapshots = onDisk.filter((snapshot) => snapshotNameError(snapshot) === undefined);
  const listed = new Set(own?.snapshots.map((snapshot) => snapshot.name));
  const unlisted: UnlistedSnapshot[] = [];
  for (const snapshot of snapshots) if (!listed.has(snapshot)) unlisted.push(await inspectSnapshot(usable, ref, snapshot));
  const found = reconcileDescription(own, { pool, driver: driver.definition.name, name, type, snapshots, unlisted });
  const { container, volume } = found.config;
  if (container.type !== type) throw invalid(`Its backup file has a different instance type (${quote(container.type)})`);
  const kept = knownConfig(driver, { type, name }, volume?.config ?? {});
  const leftOut = [
    ...onDisk
      .filter((snapshot) => snapshotNameError(snapshot) !== undefined)
      .map((snapshot) => `Snapshot ${quote(snapshot)} has an invalid name. Leaving it in the pool as it is`),
    ...Object.keys(volume?.config ?? {})
      .filter((key) => !Object.hasOwn(kept, key))
      .map((key) => `The pool does not accept the volume option ${quote(key)}. Leaving it out`),
  ];
  return { ...found, assumptions: [...found.assumptions, ...leftOut] };
}

const exists = async (path: string): Promise<boolean> => (await ifPresent(lstat(path))) !== undefined;
