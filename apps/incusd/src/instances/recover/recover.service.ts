import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { architectureId, architectureOfNode } from '@incus/api/values/architecture.js';
import { quote } from '@incus/api/values/go-text.js';
import { isUserKey } from '@incus/api/instances/instance-config.js';
import { expand, findInstance, getInstance, type InstanceRecord, type NewInstance } from '@incus/db/repositories/instances.repository.js';
import { findNetwork } from '@incus/db/repositories/networks.repository.js';
import { getProfile, profileExists } from '@incus/db/repositories/profiles.repository.js';
import { effectiveProject, findProject, getProject } from '@incus/db/repositories/projects.repository.js';
import { insertStoragePool } from '@incus/db/repositories/storage-pools.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage-volume-snapshots.repository.js';
import {
  findStorageVolume,
  getStorageVolume,
  insertStorageVolume,
  type VolumeKey,
} from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { Caller } from '../../access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import { volumeEvent } from '../../storage/custom-volumes.js';
import { PoolMounts } from '../../storage/pool-mounts.js';
import { InstanceRelinks } from '../../storage/instance-relinks.service.js';
import { refOf } from '../../storage/volume-names.js';
import { StoreOf } from '../../store.port.js';
import { withRootDisk } from '../backups/restore-plan.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { GuestDiscovery } from '../startup/guest-discovery.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { type FoundInstance, type FoundVolume, PoolScan, type ScannedPool } from './pool-scan.service.js';
import { insertRecovered, type Recovered } from './recovered-rows.js';
import type { RecoverPool } from './recover.schema.js';
import { volumeDisks, volumeNameOf } from '@incus/db/repositories/admission/volume-claims.js';
import { admit, layered } from '../admission/instance-admission.js';

/** Field names are those of Incus, where empty lists are null. */
export interface ValidateResult {
  readonly UnknownVolumes: readonly UnknownVolume[] | null;
  readonly DependencyErrors: readonly string[] | null;
  /** Where `backup.yaml` and the pool disagree, and what recovery makes of it. Incus lacks this field and the next. */
  readonly Assumptions?: readonly string[];
  /** Volumes that cannot be recovered, each with the reason. They stay in their pools. */
  readonly Skipped?: readonly string[];
}

interface UnknownVolume {
  readonly name: string;
  readonly type: string;
  readonly snapshotCount: number;
  readonly project: string;
  readonly pool: string;
}

type Found = FoundInstance | FoundVolume;

/** `incus admin recover`: recreates the database rows of volumes that exist only on the pools. */
@Injectable()
export class RecoverService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolScan) private readonly scans: PoolScan,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(InstanceRelinks) private readonly relinks: InstanceRelinks,
    @Inject(GuestDiscovery) private readonly guests: GuestDiscovery,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  async validate(_caller: Caller, pools: readonly RecoverPool[]): Promise<ValidateResult> {
    const scanned = await this.scanAll(pools);
    try {
      return this.store.readNow((view) => this.describe(view, scanned));
    } finally {
      await leaveAll(scanned);
    }
  }

  /**
   * Writes the rows of everything that can be recovered.
   * @returns The missing dependencies, as {@link validate} does; undefined on success.
   * @throws Fault naming the volumes that were found and then refused. The others are recovered.
   */
  async import(caller: Caller, pools: readonly RecoverPool[]): Promise<ValidateResult | undefined> {
    const scanned = await this.scanAll(pools);
    const refused = new Map<Found, Fault>();
    let instances: readonly Recovered[];
    try {
      const result = this.store.readNow((view) => this.describe(view, scanned));
      if (result.DependencyErrors !== null) {
        await leaveAll(scanned);
        return result;
      }
      instances = await this.insertAll(caller, scanned, await this.admitAll(scanned, refused), refused);
      // Clients of Incus do not show these.
      for (const assumption of result.Assumptions ?? []) this.log.warn({ assumption }, 'backup.yaml did not match the pool');
      for (const reason of result.Skipped ?? []) this.log.warn({ reason }, 'could not recover a volume');
    } catch (error) {
      await leaveAll(scanned);
      throw error;
    }
    // These pools are mounted now, so earlier failures of pools with the same names no longer apply.
    for (const { isKnown, spec } of scanned) if (!isKnown) this.mounts.setAvailable(spec.name);
    const failures = [...refused.values()];
    for (const one of instances) failures.push(...(await this.bringBack(one)));
    const [first] = failures;
    if (first === undefined) return undefined;
    const rest = scanned.flatMap(({ volumes }) => volumes).length > failures.length ? ['All other volumes were recovered'] : [];
    throw new Fault(first.kind, [...failures.map(({ message }) => message), ...rest].join('\n'));
  }

  /** @param refused Gets the volumes that are unsafe or invalid. @returns The other instances, originals before their copies. */
  private async admitAll(scanned: readonly ScannedPool[], refused: Map<Found, Fault>): Promise<Recovered[]> {
    const instances: Recovered[] = [];
    for (const pool of scanned) {
      for (const found of pool.volumes) {
        try {
          const planned = found.kind === 'instance' ? [this.store.readNow((view) => this.plan(view, pool, found))] : [];
          for (const { instance } of planned) await this.checks.knownToMembers(instance);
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
  private async insertAll(
    caller: Caller,
    scanned: readonly ScannedPool[],
    planned: readonly Recovered[],
    refused: Map<Found, Fault>,
  ): Promise<readonly Recovered[]> {
    const insert = (found: Found, work: (tx: Tx) => Promise<void>): Promise<void> =>
      this.store.transaction(work).catch((error: unknown) => void refused.set(found, failedRecord(found, error)));
    await this.store.transaction(async (tx) => {
      for (const pool of scanned) if (!pool.isKnown) await this.insertPool(tx, caller, pool);
    });
    const attached = this.store.readNow((view) => planned.flatMap(({ found }) => [...new Set(volumesOf(view, found).map(textOf))]));
    for (const pool of scanned)
      for (const found of pool.volumes)
        if (found.kind === 'custom' && !refused.has(found))
          await insert(found, (tx) => this.insertVolume(tx, caller, pool, found, attached));
    for (const one of planned)
      await insert(one.found, async (tx) => {
        // A move between pools that a crash interrupted leaves the instance in both.
        if (findInstance(tx, one.found.project, one.found.name) !== undefined)
          throw conflict(`Pool ${quote(one.pool.spec.name)} has a second volume of this name`);
        await insertRecovered(tx, caller, one);
      });
    return planned.filter(({ found }) => !refused.has(found));
  }

  private async scanAll(pools: readonly RecoverPool[]): Promise<readonly ScannedPool[]> {
    return Undo.run(async (undo) => {
      const scanned: ScannedPool[] = [];
      for (const pool of pools) {
        const one = await this.scans.scan(pool);
        undo.add('disconnect the pool', one.leave);
        scanned.push(one);
      }
      return scanned;
    });
  }

  private describe(view: View, scanned: readonly ScannedPool[]): ValidateResult {
    const errors = new Set<string>();
    const volumes: UnknownVolume[] = [];
    const onPools = new Set(
      scanned.flatMap((pool) => pool.volumes.flatMap((one) => (one.kind === 'custom' ? [textOf(keyOf(view, pool, one))] : []))),
    );
    for (const { spec, volumes: found } of scanned) {
      for (const volume of found) {
        for (const error of missingFor(view, volume, onPools)) errors.add(error);
        volumes.push({
          name: volume.name,
          type: volume.kind === 'custom' ? 'volume' : volume.config.container.type,
          snapshotCount: volume.kind === 'custom' ? volume.snapshots.length : volume.config.snapshots.length,
          project: volume.project,
          pool: spec.name,
        });
      }
    }
    const skipped = scanned.flatMap(({ problems }) => problems);
    // Incus clients show only these errors and retry until there are none. So skipped volumes are listed only when that blocks nothing.
    if (volumes.length === 0 && scanned.every(({ isKnown }) => isKnown)) for (const problem of skipped) errors.add(problem);
    const assumptions = scanned.flatMap((pool) => pool.volumes.flatMap(assumptionsOf));
    return {
      UnknownVolumes: volumes.length === 0 ? null : volumes,
      DependencyErrors: errors.size === 0 ? null : [...errors],
      ...(assumptions.length === 0 ? {} : { Assumptions: assumptions }),
      ...(skipped.length === 0 ? {} : { Skipped: skipped }),
    };
  }

  /** @throws Fault for an invalid configuration */
  private plan(view: View, pool: ScannedPool, found: FoundInstance): Recovered {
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
      { stored, knownDevices: expanded.devices, isArriving: true, together: [] },
    );
    const instance: NewInstance = {
      ...{ ...judged, ...own, project, profileProject },
      architecture: architectureId(container.architecture === '' ? architectureOfNode(process.arch) : container.architecture),
      ephemeral: container.ephemeral,
      description: container.description,
      createdAt: container.createdAt ?? new Date().toISOString(),
      profiles: container.profiles,
    };
    return { pool, found, instance, profiles, spareUuid: randomUUID() };
  }

  /** Prefers the pool configuration in an instance's `backup.yaml`, which is more complete than the operator's input. */
  private async insertPool(tx: Tx, caller: Caller, { spec, volumes }: ScannedPool): Promise<void> {
    const described = volumes.flatMap((volume) =>
      volume.kind === 'instance' && volume.config.pool !== undefined ? [volume.config.pool] : [],
    );
    const config = described[0]?.config ?? spec.config;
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
    const isShared = contentType === 'block' && attached.indexOf(textOf(key)) !== attached.lastIndexOf(textOf(key));
    const config = withPoolPresets(pool.spec.config, 'custom', isShared ? { 'security.shared': 'true' } : {}, contentType);
    const createdAt = new Date().toISOString();
    await insertStorageVolume(tx, { ...key, contentType, description: '', createdAt, config });
    const { id: volumeId } = getStorageVolume(tx, key);
    for (const snapshot of snapshots)
      await insertVolumeSnapshot(tx, { volumeId, name: snapshot, description: '', createdAt, expiresAt: undefined, config });
    tx.emit(volumeEvent(caller, 'storage-volume-created', key, { type: 'custom' }));
  }

  /** Restores symlinks and quotas, and finds the guest if it still runs. @returns The failures; the rows stay. */
  private async bringBack({ found }: Recovered): Promise<Fault[]> {
    const instance: InstanceRecord = this.store.readNow((view) => getInstance(view, found.project, found.name));
    try {
      await this.relinks.relink(this.specs.volumeOf(instance));
      await this.guests.findAgain(instance);
      return [];
    } catch (error) {
      this.log.error({ err: error, instance: found.name, project: found.project }, 'could not recover an instance completely');
      return [faultFrom(`Failed importing instance ${quote(found.name)} in project ${quote(found.project)}`, error)];
    }
  }
}

const failedRecord = ({ kind, name, project }: Found, cause: unknown): Fault =>
  faultFrom(`Failed creating ${kind === 'custom' ? 'volume' : 'instance'} ${quote(name)} record in project ${quote(project)}`, cause);

const assumptionsOf = (found: Found): string[] =>
  found.kind === 'custom'
    ? []
    : found.assumptions.map((text) => `Instance ${quote(found.name)} in project ${quote(found.project)}: ${text}`);

/** The custom volumes that an instance had, as its description says. */
const volumesOf = (view: View, { project, config }: FoundInstance): VolumeKey[] =>
  volumeDisks(config.container.expandedDevices).map(([, disk]) => ({
    pool: disk['pool'] ?? '',
    project: effectiveProject(view, project, 'storage.volumes'),
    type: 'custom',
    name: volumeNameOf(disk),
  }));

const keyOf = (view: View, { spec }: ScannedPool, { project, name }: FoundVolume): VolumeKey => ({
  pool: spec.name,
  project: findProject(view, project) === undefined ? project : effectiveProject(view, project, 'storage.volumes'),
  type: 'custom',
  name,
});

const textOf = ({ pool, project, name }: VolumeKey): string =>
  `Storage volume ${quote(name)} in pool ${quote(pool)} in project ${quote(project)}`;

async function leaveAll(scanned: readonly ScannedPool[]): Promise<void> {
  for (const { leave } of scanned) await leave();
}

/**
 * The objects that must exist before a volume can be recovered, worded as in Incus.
 * @param onPools The custom volumes that are recovered with it.
 */
function missingFor(view: View, volume: Found, onPools: ReadonlySet<string>): string[] {
  if (findProject(view, volume.project) === undefined) return [`Project ${quote(volume.project)}`];
  if (volume.kind === 'custom') return [];
  const { profiles, expandedDevices } = volume.config.container;
  const profileProject = effectiveProject(view, volume.project, 'profiles');
  const networkProject = effectiveProject(view, volume.project, 'networks');
  const missingProfiles = profiles
    .filter((name) => !profileExists(view, profileProject, name))
    .map((name) => `Profile ${quote(name)} in project ${quote(volume.project)}`);
  const networks = Object.values(expandedDevices).flatMap((device) =>
    device['type'] === 'nic' && (device['network'] ?? '') !== '' ? [device['network'] ?? ''] : [],
  );
  const missingNetworks = networks
    .filter((name) => findNetwork(view, '', networkProject, name) === undefined)
    .map((name) => `Network ${quote(name)} in project ${quote(volume.project)}`);
  const missingVolumes = volumesOf(view, volume)
    .filter((key) => findStorageVolume(view, key) === undefined)
    .map(textOf)
    .filter((text) => !onPools.has(text));
  return [...missingProfiles, ...missingNetworks, ...missingVolumes];
}
