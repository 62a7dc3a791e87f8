import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom } from '@incus/base/fault.js';
import { architectureId, architectureOfNode } from '@incus/api/values/architecture.js';
import { quote } from '@incus/api/values/go-text.js';
import { isUserKey } from '@incus/api/instances/instance-config.js';
import { expand, findInstance, type NewInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { instancesNaming } from '@incus/db/repositories/admission/disk-volumes.js';
import { getProfile } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { insertStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume, insertStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { volumeEvent } from '../../storage/custom-volumes/custom-volumes.js';
import { refOf } from '../../storage/core/volume-names.js';
import { StoreOf } from '../../core/store.port.js';
import { withRootDisk } from '../exports/restore-plan.js';
import { ConfigChecks } from '../admission/config-checks.js';
import type { FoundInstance, FoundVolume, ScannedPool } from './pool-scan.service.js';
import { insertRecovered, type Recovered } from './recovered-rows.js';
import { admit, layered } from '../admission/instance-admission.js';
import { type Found, volumesOf, textOf, keyOf } from './found-volumes.js';
import { adminKey } from '../../storage/buckets/core/bucket-checks.js';
import { HostPaths } from '../devices/host-paths.js';
import { insertFoundBucket } from './found-buckets.js';
import { reportLostRoutes } from '../core/own-routes.js';

/** Checks the volumes that a scan has found, and writes their rows. */
@Injectable()
export class RecoveryWriter {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param refused Gets the volumes that are unsafe or invalid. @returns The other instances, originals before their copies. */
  async admitAll(scanned: readonly ScannedPool[], refused: Map<Found, Fault>): Promise<Recovered[]> {
    const instances: Recovered[] = [];
    for (const pool of scanned) {
      for (const found of pool.volumes) {
        if (found.kind === 'bucket') continue;
        try {
          const planned =
            found.kind === 'instance'
              ? [await HostPaths.during((paths) => this.store.readNow((view) => this.plan(view, pool, found, paths)))]
              : [];
          for (const { instance, found: described } of planned)
            for (const parts of [instance, ...described.config.snapshots]) this.checks.knownToMembers({ ...parts, type: instance.type });
          await pool.driver.volumes.admit(pool.spec, refOf({ type: 'custom', ...found }));
          instances.push(...planned);
        } catch (error) {
          refused.set(found, failedRecord(found, error));
        }
      }
    }
    return instances.sort((a, b) => Number(b.found.isOriginal) - Number(a.found.isOriginal));
  }

  /**
   * One transaction for each volume, because one change of the database is limited in size. After a crash, the next recovery finds the
   * rest.
   * @param refused Left out; gets the volumes whose rows the database refuses.
   * @returns The instances that were written.
   */
  async insertAll(
    caller: Caller,
    scanned: readonly ScannedPool[],
    planned: readonly Recovered[],
    refused: Map<Found, Fault>,
  ): Promise<readonly Recovered[]> {
    const insert = <T>(found: Found, work: (tx: Tx) => Promise<T>): Promise<T | undefined> =>
      this.store.transaction(work).catch((error: unknown) => void refused.set(found, failedRecord(found, error)));
    await this.store.transaction(async (tx) => {
      for (const pool of scanned) if (!pool.isKnown) await this.insertPool(tx, caller, pool);
    });
    const attached = this.store.readNow((view) => planned.flatMap(({ found }) => [...new Set(volumesOf(view, found).map(textOf))]));
    for (const pool of scanned)
      for (const found of pool.volumes)
        if (found.kind === 'custom' && !refused.has(found))
          await insert(found, (tx) => this.insertVolume(tx, caller, pool, found, attached));
    for (const { spec, volumes } of scanned)
      for (const found of volumes) {
        if (found.kind !== 'bucket') continue;
        const key = adminKey();
        await insert(found, async (tx) => insertFoundBucket(tx, caller, { spec, nodeId: this.thisMember.id }, found, key));
      }
    for (const one of planned) {
      const lostRoutes = await insert(one.found, async (tx) => {
        // A move between pools that a crash interrupted leaves the instance in both.
        if (findInstance(tx, one.found.project, one.found.name) !== undefined)
          throw conflict(`Pool ${quote(one.pool.spec.name)} has a second volume of this name`);
        return insertRecovered(tx, caller, one);
      });
      reportLostRoutes(caller, one.found.name, lostRoutes ?? []);
    }
    return planned.filter(({ found }) => !refused.has(found));
  }

  /** @throws Fault for an invalid configuration */
  private plan(view: View, pool: ScannedPool, found: FoundInstance, paths: HostPaths): Recovered {
    const { container } = found.config;
    const project = getProject(view, found.project);
    const profileProject = effectiveProject(view, project.name, 'profiles');
    const profiles = container.profiles.map((name) => getProfile(view, profileProject, name));
    const own = { config: container.config, devices: withRootDisk(container, { pool: pool.spec.name, profiles }) };
    const expanded = expand(own, profiles);
    const judged = { project: project.name, name: found.name, type: found.type, nodeId: this.thisMember.id };
    // Unlike in a backup, which any client can upload, the numbers of keys and of devices may be above today's limits.
    const stored = Object.fromEntries(Object.entries(own.config).map(([key, value]) => [key, isUserKey(key) ? value : '']));
    admit(
      view,
      this.checks,
      { ...judged, ...layered(own, expanded) },
      { stored, paths, knownDevices: expanded.devices, isArriving: true, isRestore: true, together: [] },
    );
    const instance: NewInstance = {
      ...{ ...judged, ...own, project, profileProject },
      architecture: architectureId(container.architecture === '' ? architectureOfNode(process.arch) : container.architecture),
      ephemeral: container.ephemeral,
      description: container.description,
      createdAt: container.createdAt ?? clock.timestamp(),
      profiles: container.profiles,
      isRestore: true,
    };
    return { pool, found, instance, profiles, spareUuid: randomUUID() };
  }

  /** Prefers the pool configuration in an instance's `backup.yaml`, which is more complete than the operator's input. */
  private async insertPool(tx: Tx, caller: Caller, { spec, volumes }: ScannedPool): Promise<void> {
    const described = volumes.flatMap((volume) =>
      volume.kind === 'instance' && volume.config.pool !== undefined ? [volume.config.pool] : [],
    );
    const config = described.find((pool) => Object.keys(pool.config).length > 0)?.config ?? spec.config;
    const description = described[0]?.description ?? '';
    await insertStoragePool(tx, this.thisMember.id, { name: spec.name, driver: spec.driver, description, config });
    tx.emit(lifecycleEvent(caller, { action: 'storage-pool-created', path: ['storage-pools', spec.name], project: '' }));
  }

  /**
   * The volume's configuration is lost, so it gets the defaults. A block volume that several instances had must have been shared.
   * @param attached The custom volumes of each recovered instance.
   */
  private async insertVolume(tx: Tx, caller: Caller, pool: ScannedPool, found: FoundVolume, attached: readonly string[]): Promise<void> {
    const { contentType, snapshots } = found;
    const key = { ...keyOf(tx, pool, found), nodeId: this.thisMember.id };
    const recoveredEarlier = instancesNaming(tx, key).filter(({ nodeId }) => nodeId === key.nodeId);
    const isShared = contentType === 'block' && recoveredEarlier.length + attached.filter((one) => one === textOf(key)).length > 1;
    const config = withPoolPresets(pool.spec.config, 'custom', isShared ? { 'security.shared': 'true' } : {}, contentType);
    const createdAt = clock.timestamp();
    await insertStorageVolume(tx, { ...key, contentType, description: '', createdAt, config });
    const { id: volumeId } = getStorageVolume(tx, key);
    for (const snapshot of snapshots)
      await insertVolumeSnapshot(tx, { volumeId, name: snapshot, description: '', createdAt, expiresAt: undefined, config });
    tx.emit(volumeEvent(caller, 'storage-volume-created', key, { type: 'custom' }));
  }
}

const failedRecord = ({ kind, name, project }: Found, cause: unknown): Fault =>
  faultFrom(`Failed creating ${kind === 'custom' ? 'volume' : kind} ${quote(name)} record in project ${quote(project)}`, cause);
