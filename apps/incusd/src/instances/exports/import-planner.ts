import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { getProfile } from '@incus/db/repositories/projects/profiles.repository.js';
import { getProject, type ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { BackedUpVolume } from '@incus/drivers/documents/backup-index.js';
import { type DescribedBackup, readBackupIndex } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import { clock } from '../../core/clock.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { checkBackend } from '../../storage/exports/volume-archive.js';
import { knownConfig } from '../../storage/core/known-config.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { refuseVolatile, withTrustedVolatile } from '../admission/guarded-volatile.js';
import { rootDisk } from '../core/device-selectors.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { randomMac } from '../devices/nic/random-mac.js';
import { type NewInstancePlan, NewInstancePlanner, requireFreeName } from '../create/new-instance-planner.js';
import type { VolumeRows } from '../create/volume-rows.js';
import { asCopy, type ImportOverrides, withConfig, withoutOverrides } from './import-overrides.js';
import { planRestore, refuseShifted, type Restored, type RestoredSnapshot, typeOf } from './restore-plan.js';
import { unfoldKeys, withKeys } from './portable-keys.js';
import type { ArrivingVolume } from '../../storage/dependents/dependent-arrivals.js';
import { DependentArchives, type ImportedDependent, withoutAbsentDependents } from '../../storage/dependents/dependent-archives.js';
import { reportOutdated } from '../devices/device-rules.js';
import { followReferences } from './export-references.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import { isCopyOfService } from '@incus/api/server/copy-rules.js';
import { HostPaths } from '../devices/host-paths.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { reportLostRoutes, routesForArrival } from '../core/own-routes.js';
import { warnOfSharedRoutes } from '../core/shared-routes.js';
import { warnOfLiftedEgress } from '../core/lifted-egress.js';
import { warnOfFirstSchedule } from '../../storage/snapshots/idle-schedules.js';

/** The client's choices for an import. Empty: as in the backup. */
export interface ImportOptions {
  readonly name: string;
  readonly pool: string;
  readonly overrides?: ImportOverrides | undefined;
}

export interface ImportPlan extends NewInstancePlan {
  readonly backup: DescribedBackup;
  readonly snapshots: readonly RestoredSnapshot[];
  readonly volumeRows: VolumeRows;
  readonly dependents: readonly ImportedDependent[];
}

/** Plans the instance that a backup describes. Its content is validated like a user's request. */
@Injectable()
export class ImportPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(NewInstancePlanner) private readonly planner: NewInstancePlanner,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DependentArchives) private readonly archives: DependentArchives,
  ) {}

  /** @param file The uploaded archive. @throws Fault */
  async plan(caller: Caller, file: string, options: ImportOptions): Promise<ImportPlan> {
    const backup = withoutAbsentDependents(await readBackupIndex(file, caller.signal));
    const described = { ...backup, config: withKeys(backup.config, unfoldKeys) };
    const isCopy = isCopyOfService({ ...backup.config.container, name: backup.name }, options.name || backup.name);
    return this.planDescribed(caller, isCopy ? asCopy(described) : described, options);
  }

  /** @throws Fault */
  async planDescribed(caller: Caller, described: DescribedBackup, options: ImportOptions): Promise<ImportPlan> {
    const config = options.overrides?.config ?? {};
    await this.checks.raw({ config, devices: {} });
    const backup = withConfig(described, config);
    await this.checks.runnable(typeOf(backup));
    await this.checks.raw(backup.config.container, { isArriving: true });
    return HostPaths.during((paths) => this.store.readNow((view) => this.planInstance(view, caller, backup, options, paths)));
  }

  /** The dependent volumes of a plan, from its archive. */
  dependentsIn(file: string, { dependents }: ImportPlan, signal: AbortSignal): ArrivingVolume[] {
    return dependents.map((one) => this.archives.arriving(one, file, signal));
  }

  /** The same, with the content that `fillOf` has for each disk. */
  dependentsFrom({ dependents }: ImportPlan, fillOf: (device: string) => Fill, signal: AbortSignal): ArrivingVolume[] {
    return dependents.map((one) => this.archives.filled(one, fillOf(one.device), signal));
  }

  private planInstance(view: View, caller: Caller, given: DescribedBackup, options: ImportOptions, paths: HostPaths): ImportPlan {
    const memberId = this.mounts.memberId(view);
    const backup = followReferences(view, this.store.cluster, { project: caller.project, nodeId: memberId }, given);
    const name = options.name === '' ? backup.name : options.name;
    requireName(instanceNameError, name);
    const project = getProject(view, caller.project);
    const { profileProject } = requireFreeName(view, project.name, name);
    const pool = this.poolFor(view, { backup, options, profileProject, memberId });
    const { driver } = this.mounts.usable(pool);
    checkBackend(backup, driver);
    const profiles = profilesOf(view, profileProject, backup.config.container.profiles);
    // The instance keeps its UUID and MAC addresses, unless an existing instance has them.
    const { container } = backup.config;
    refuseShifted(container.config);
    const { config, lostRoutes } = options.overrides?.config[ROUTES_KEY]
      ? { config: container.config, lostRoutes: [] }
      : routesForArrival(view, caller, container.config, { project: project.name, mayShare: name === backup.name });
    const own = withOwnIdentity(view, withTrustedVolatile(project, typeOf(backup), config));
    const identified = { ...backup, config: { ...backup.config, container: { ...container, config: own } } };
    const restored = planRestore(identified, {
      name,
      pool,
      project,
      profileProject,
      memberId,
      profiles,
      overrides: options.overrides,
      uuid: own['volatile.uuid'] || randomUUID(),
      cloudInitId: randomUUID(),
      createdAt: clock.timestamp(),
      randomMac: () => randomMac(view, project.name),
    });
    const { instance, expanded, snapshots } = restored;
    const { type } = instance;
    demandReferences(view, caller, project.name, instance);
    const dependents = this.archives.plan(view, caller, backup, { ...instance, project: project.name });
    const origin = {
      paths,
      isArriving: true,
      trusted: instance.config,
      snapshots: snapshots.length,
      volumes: dependents.map(({ volume }) => volume),
    };
    const outdated = this.planner.admit(view, { ...instance, expanded }, origin);
    if (options.overrides !== undefined) this.admitOverrides(project, restored, options.overrides);
    for (const snapshot of snapshots) {
      const own = { config: snapshot.config, devices: snapshot.devices };
      this.checks.knownToMembers({ ...own, type });
      this.checks.snapshot(type, { own, expanded: expand(own, profiles), name }, project.name);
    }
    if (rootDisk(expanded.devices)[1]['pool'] !== pool) throw invalid('The root disk of the backup cannot be placed in the storage pool');
    const plan = this.planner.complete(instance, expanded);
    const content = (described: BackedUpVolume | undefined, createdAt: string) => ({
      description: described?.description ?? '',
      config: knownConfig(driver, plan.volume, described?.config ?? {}),
      createdAt: described?.createdAt ?? createdAt,
    });
    const volumeRows: VolumeRows = {
      volume: content(backup.config.volume, instance.createdAt),
      snapshots: snapshots.map(({ name, createdAt }) => ({ name, ...content(backup.config.volumeSnapshots.get(name), createdAt) })),
    };
    requireVolumeOptions(view, { ...plan.volume, config: volumeRows.volume.config });
    if (paths.isComplete) reportLostRoutes(caller, name, lostRoutes);
    if (paths.isComplete) warnOfSharedRoutes(view, caller, { project: project.name, name, config: instance.config });
    if (paths.isComplete) reportOutdated(caller, name, outdated);
    const exported = { project: project.name, expandedConfig: { ...container.expandedConfig, ...container.config } };
    if (paths.isComplete) warnOfLiftedEgress(view, caller, exported, plan.nics);
    if (paths.isComplete) warnOfFirstSchedule(view, caller, plan.nics);
    return { ...plan, backup, snapshots, volumeRows, dependents };
  }

  /** Overrides are a client's own values: they get neither the leniency for what a backup brings, nor the trust in its volatile keys. */
  private admitOverrides(project: ProjectRecord, { instance, expanded }: Restored, overrides: ImportOverrides): void {
    const { type, name } = instance;
    const config = Object.fromEntries(Object.entries(overrides.config).filter(([, value]) => value !== ''));
    refuseVolatile(project, { type, name, config }, {});
    // The plan has dropped unknown keys.
    const own = { config: { ...instance.config, ...config }, devices: instance.devices };
    const known = withoutOverrides(expanded, overrides);
    this.checks.instance(type, { own, expanded, name }, project.name, { ...known, outdated: known.devices });
  }

  /** The pool of the request, else that of the backup, else that of the project's default profile. @throws Fault */
  private poolFor(
    view: View,
    given: {
      readonly backup: DescribedBackup;
      readonly options: ImportOptions;
      readonly profileProject: string;
      readonly memberId: number;
    },
  ): string {
    const { backup, options } = given;
    const wanted = options.pool === '' ? backup.pool : options.pool;
    if (findStoragePool(view, given.memberId, wanted) !== undefined) return wanted;
    if (options.pool !== '' || backup.optimized)
      throw new Fault('internal', 'Storage pool not found: Storage pool not found', coded('missing storage pool'));
    try {
      return rootDisk(getProfile(view, given.profileProject, 'default').devices)[1]['pool'] ?? '';
    } catch (cause) {
      throw new Fault('internal', `Failed to get root disk device: ${messageOf(cause)}`, {}, { cause });
    }
  }
}

/** @throws Fault that names the profiles, as in Incus */
function profilesOf(view: View, project: string, names: readonly string[]) {
  try {
    return names.map((name) => getProfile(view, project, name));
  } catch (error) {
    throw faultFrom(`Failed loading profiles (${names.join(', ')}) for instance`, error);
  }
}
