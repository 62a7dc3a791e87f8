import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { BackupVolume, RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isRecovering } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { expand, findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { isCopyOfService } from '@incus/api/server/copy-rules.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { demandInProject } from '../../../core/access/authorizer.js';
import { type Caller, link } from '../../../core/access/caller.js';
import { InstanceImportService } from '../../../instances/exports/instance-import.service.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { VolumeImportService } from '../../../storage/volume-exports/volume-import.service.js';
import { StoreOf } from '../../../core/store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { describedInstance, describedVolume, fillFrom, leftOutOfRun, partOf, type RestoreWork, restoring } from './backup-reading.js';
import { type ContinuedSeries, continuedBy, keptPolicy } from './continued-series.js';
import { isArriving, type Place, planVolumes, type VolumeStep, withVolumes } from './set-volumes.js';
import { profilesOf, withoutSchedules } from './trial-instance.js';
import { isInPool, isScratch } from '../core/subjects.js';
import { asCopy, withConfig } from '../../../instances/exports/import-overrides.js';
import { requireFreeName } from '../../../instances/create/new-instance-planner.js';
import { leftOutText } from '../core/host-data.js';
import { BucketRestores } from './bucket-restores.js';
import { createPaths, hostTargetOf, type PathRecorder } from './host-restores.js';
import { recoverStackKeys } from './stack-keys.js';

export interface InstanceOptions {
  /** For a service among others. It takes only the parts that it mounts, and notes their places here. */
  readonly restored?: Map<string, Place>;
  /** Gets the host paths that it creates. */
  readonly recordPath?: PathRecorder;
  /** For a drill: the description of the copy. */
  readonly trial?: DescribedBackup;
}

/** Creates instances and custom volumes from backups, through the gates of an import: nothing in a repository is trusted. */
@Injectable()
export class BackupRestores {
  /** The backups of the host paths that a recovery has dealt with. The backup of each service of a stack names them all. */
  private readonly recoveredPaths = new Set<string>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceImportService) private readonly instances: InstanceImportService,
    @Inject(VolumeImportService) private readonly volumes: VolumeImportService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(BucketRestores) private readonly buckets: BucketRestores,
  ) {}

  /** Creates it on this member, in the caller's project. */
  begin(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost): Operation {
    const { project } = caller;
    const { type, ...original } = found.backup;
    checkRestore(found, post);
    const name = post.name || original.name;
    if (type === 'bucket') return this.buckets.begin(caller, found, { name, pool: post.pool || original.pool });
    if (type === 'custom') this.demandNewVolumes(caller);
    else demandInProject(caller, 'can_create_instances', project);
    const volume = link(project, 'storage-pools', post.pool || original.pool, 'volumes', 'custom', name);
    return this.operations.begin(caller, {
      description: 'Restoring backup from repository',
      project,
      resources: type === 'custom' ? { storage_volumes: [volume] } : { instances: [link(project, 'instances', name)] },
      cancellable: true,
      run: restoring(caller, found, (warning, work) =>
        type === 'custom'
          ? this.createVolume(warning, found, { name, pool: post.pool || original.pool }, work)
          : this.createInstance(warning, found, { ...post, name }, work).then(() => recoverStackKeys(this.store, project, found, work)),
      ),
    });
  }

  /** With the volumes of its set. The caller's right to create it has been checked. */
  async createInstance(
    caller: Caller,
    found: FoundBackup,
    post: RepositoryBackupRestorePost,
    work: RestoreWork,
    { restored, trial, recordPath }: InstanceOptions = {},
  ): Promise<void> {
    const [{ project }, { backup }, { name, pool }] = [caller, found, post];
    const read = trial ?? (await describedInstance(found, work.signal));
    const isInOtherProject = backup.stack !== undefined && (backup.owner?.project ?? project) !== project;
    const isCopy = trial === undefined && (isInOtherProject || isCopyOfService({ ...read.config.container, name: backup.name }, name));
    const described = withProfiles(isCopy ? asCopy(read) : read, post.profiles);
    const [keys, devices] = [post.config ?? {}, post.devices ?? {}];
    const paths = trial === undefined ? this.hostTargets(caller, backup, devices, isCopy) : [];
    const onHost = paths.map(({ part }) => part.series);
    const target = {
      project,
      name,
      nodeId: this.thisMember.id,
      pool: pool || this.sparePool(project, backup),
      devices,
      isCopy,
      hasOriginal: this.store.readNow((view) => findInstance(view, project, backup.name)) !== undefined,
      restored,
      onHost,
    };
    const steps = this.store.readNow((view) => {
      requireFreeName(view, project, name);
      return planVolumes(view, { backup, backups: found.contents.backups, described }, { ...target, mode: trial ? 'scratch' : 'new' });
    });
    const arriving = steps.filter(isArriving).map((step) => ({ ...step, source: partOf(found, step.part) }));
    const continued = this.store.readNow((view) => continuedBy(view, found, target));
    const policy = Object.hasOwn(keys, 'backups.keep') ? {} : await this.instancePolicy(project, found, described, continued, work);
    const placed = withVolumes(described, steps);
    const dependents = [];
    for (const dependent of placed.config.dependents ?? []) {
      const step = arriving.find(({ part }) => part.pool === dependent.pool.name && part.name === dependent.volume.name);
      const config = step && (await this.volumeConfig(caller, step.source, step.place, dependent.volume.config, work));
      dependents.push({ ...dependent, volume: { ...dependent.volume, config: config ?? {} } });
    }
    await this.createOthers(caller, found, steps, work);
    const isRecovery = this.store.readNow(isRecovering);
    const needsEmpty = isRecovery && post.keep_paths !== true;
    for (const path of paths.filter(({ part }) => !isRecovery || !this.recoveredPaths.has(part.backup))) {
      await createPaths([path], { found, described, restored, recordPath, needsEmpty }, work);
      if (isRecovery) this.recoveredPaths.add(path.part.backup);
    }
    for (const { part, place } of steps) if (part.series !== '') restored?.set(part.series, place);
    const leftOut = leftOutOfRun(found);
    if (restored === undefined && leftOut.length > 0) work.warn(leftOutText(leftOut));
    for (const path of leftOut) {
      const other = found.contents.usable.findLast((one) => one.path === path && one.project === backup.project);
      if (other !== undefined) work.warn(`Backup ${other.id.slice(0, 8)} of ${other.created_at} has the data in ${path}`);
    }
    const fillOf = (device?: string): Fill => {
      const isVm = backup.type === 'virtual-machine';
      const step = arriving.find(({ part }) => part.device === device);
      if (device === undefined) return fillFrom(found, isVm, work);
      const volume = read.config.dependents?.find((one) => one.pool.name === step?.part.pool && one.volume.name === step.part.name)?.volume;
      if (step === undefined || volume === undefined) throw invalid('The description does not fit the backup');
      return fillFrom(step.source, volume.contentType !== 'filesystem', work);
    };
    const overrides = Object.keys({ ...keys, ...devices }).length > 0 ? { config: keys, devices } : undefined;
    const final = withConfig({ ...placed, config: { ...placed.config, dependents } }, policy);
    await this.instances.createFrom(caller, final, { name, pool, overrides }, fillOf, work.signal);
    for (const { source, place } of arriving) await this.continueVolume(caller, source, place);
    if (continued !== undefined)
      await this.store.transaction(async (tx) =>
        takeSeries(tx, { kind: 'instance', id: findInstance(tx, project, name)?.id ?? 0 }, backup.series, backup.id),
      );
  }

  /** Creates the volumes of a set that do not arrive with their instance, and names those that are not restored. */
  async createOthers(
    caller: Caller,
    found: FoundBackup,
    steps: readonly VolumeStep[],
    work: RestoreWork,
    onCreated?: (place: Place) => void,
  ): Promise<void> {
    for (const step of steps) {
      if (step.action === 'attach' && step.warning !== '') work.warn(step.warning);
      if (step.action !== 'create' || isArriving(step)) continue;
      this.demandNewVolumes(caller);
      await this.createVolume(caller, partOf(found, step.part), step.place, work);
      onCreated?.(step.place);
      if (step.part.path) work.warn(`The data of ${step.part.path} is now in volume ${step.place.pool}/${step.place.name}`);
    }
  }

  /** The parts that go to paths of the host. Beside its original, an instance gets volumes unless the client names a path. */
  private hostTargets(
    caller: Caller,
    backup: RepositoryBackup,
    devices: DevicesMap,
    isCopy: boolean,
  ): { part: BackupVolume; path: string }[] {
    return (backup.volumes ?? []).flatMap((part) => {
      const options = devices[part.device];
      if (options?.['type'] === 'none' || ((isCopy || (backup.owner && !backup.stack)) && !options?.['source'])) return [];
      const path = this.store.readNow((view) => hostTargetOf(view, caller, part, options));
      return path === undefined ? [] : [{ part, path }];
    });
  }

  /** The pool that the root disk gets if the client names none. */
  sparePool(project: string, { pool }: RepositoryBackup): string {
    return this.store.readNow((view) => {
      if (findStoragePool(view, this.thisMember.id, pool) !== undefined) return pool;
      return Object.values(profilesOf(view, project, ['default'])[0]?.devices ?? {}).find(isRootDisk)?.['pool'] ?? pool;
    });
  }

  private async createVolume(caller: Caller, found: FoundBackup, place: Place, work: RestoreWork): Promise<void> {
    const described = await describedVolume(found, work.signal);
    const { volume } = described.config;
    const config = await this.volumeConfig(caller, found, place, volume.config, work);
    const fill = fillFrom(found, volume.contentType !== 'filesystem', work);
    await this.volumes.createFrom(
      caller,
      place,
      { ...described, config: { ...described.config, volume: { ...volume, config } } },
      fill,
      work.signal,
    );
    await this.continueVolume(caller, found, place);
  }

  private instancePolicy(
    project: string,
    found: FoundBackup,
    described: DescribedBackup,
    continued: ContinuedSeries | undefined,
    work: RestoreWork,
  ): Promise<ConfigMap> {
    const expanded = ({ config: { container } }: DescribedBackup): ConfigMap =>
      this.store.readNow((view) => expand(container, profilesOf(view, project, container.profiles)).config);
    const configOf = async (backup: RepositoryBackup): Promise<ConfigMap> =>
      expanded(await describedInstance({ ...found, backup }, work.signal));
    return keptPolicy({ ...found, config: expanded(described) }, continued, configOf, work);
  }

  private async volumeConfig(caller: Caller, found: FoundBackup, place: Place, config: ConfigMap, work: RestoreWork): Promise<ConfigMap> {
    if (isScratch(place)) return withoutSchedules(config);
    const continued = this.store.readNow((view) => continuedBy(view, found, { ...place, project: this.homeOf(caller) }));
    const configOf = async (backup: RepositoryBackup): Promise<ConfigMap> =>
      (await describedVolume({ ...found, backup }, work.signal)).config.volume.config;
    return { ...config, ...(await keptPolicy({ ...found, config }, continued, configOf, work)) };
  }

  private continueVolume(caller: Caller, found: FoundBackup, { pool, name }: Place): Promise<void> {
    const key = { pool, name, project: this.homeOf(caller), type: 'custom', nodeId: this.thisMember.id } as const;
    return this.store.transaction(async (tx) => {
      const id = continuedBy(tx, found, key) && findStorageVolume(tx, key)?.id;
      if (id !== undefined) takeSeries(tx, { kind: 'volume', id }, found.backup.series, found.backup.id);
    });
  }

  private demandNewVolumes(caller: Caller): void {
    for (const project of [caller.project, this.homeOf(caller)]) demandInProject(caller, 'can_create_storage_volumes', project);
  }

  private homeOf({ project }: Caller): string {
    return this.store.readNow((view) => effectiveProject(view, project, 'storage.volumes'));
  }
}

/** @throws Fault `invalid` */
export function checkRestore({ backup: { type } }: FoundBackup, { config, devices, profiles }: RepositoryBackupRestorePost): void {
  if (type === 'server') throw invalid('This is a backup of the control plane. See "All servers lost" in the manual');
  if (isInPool(type) && (Object.keys({ ...config, ...devices }).length > 0 || profiles))
    throw invalid('Keys and devices can be changed only when an instance is restored');
}

function withProfiles(described: DescribedBackup, profiles: readonly string[] | null | undefined): DescribedBackup {
  if (!profiles) return described;
  const { container, references = [] } = described.config;
  const config = {
    ...described.config,
    container: { ...container, profiles },
    references: references.filter(({ type }) => type !== 'profile'),
  };
  return { ...described, config };
}
