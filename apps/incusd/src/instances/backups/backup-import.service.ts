import { randomUUID } from 'node:crypto';
import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { insertInstanceSnapshot } from '@incus/db/repositories/instance-snapshots.repository.js';
import { expand, findInstance, insertInstance } from '@incus/db/repositories/instances.repository.js';
import { getProfile } from '@incus/db/repositories/profiles.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects.repository.js';
import { findStoragePool } from '@incus/db/repositories/storage-pools.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage-volume-snapshots.repository.js';
import { getStorageVolume, insertStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { BackedUpVolume } from '@incus/drivers/documents/backup-index.js';
import { type DescribedBackup, readBackupIndex } from '@incus/drivers/image/backup/backup-unpack.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { holdsDisk } from '@incus/drivers/disk/disk-file.js';
import type { Fill } from '@incus/drivers/storage/contract/specs.js';
import { type Caller, link } from '../../access/caller.js';
import { demandReferences } from '../../access/referenced-objects.js';
import type { Operation } from '../../operations/operation.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volume-snapshots.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { PoolMounts } from '../../storage/pool-mounts.js';
import { StoreOf } from '../../store.port.js';
import { Uploads } from '../../volumes/backups/uploads.js';
import { checkBackend, type RestoredVolume, unpackVolume } from '../../volumes/backups/volume-archive.js';
import { knownConfig } from '../../volumes/known-config.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { eventOf } from '../core/instance-events.js';
import { instanceKey } from '../../access/qualified-names.js';
import { rootDisk } from '../core/device-selectors.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { withOwnIdentity } from '../core/own-identity.js';
import { PendingNames } from '../core/pending-names.js';
import { randomMac } from '../devices/nic/random-mac.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { LAYOUTS } from './instance-backup-kind.js';
import { planRestore, refuseShifted, type Restored, typeOf } from './restore-plan.js';
import { requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';
import { withTrustedVolatile } from '../admission/guarded-volatile.js';
import { admit, layered } from '../admission/instance-admission.js';

/** What a client asks for beside the archive; empty: as the backup says. */
export interface ImportWish {
  readonly name: string;
  readonly pool: string;
}

interface Plan extends Restored {
  readonly backup: DescribedBackup;
  readonly volume: InstanceVolume;
  readonly ownerUid: number;
}

/** `POST /1.0/instances` with a backup as its body. */
@Injectable()
export class BackupImportService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(Uploads) private readonly uploads: Uploads,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @MemberNameOf private readonly memberName: MemberName,
  ) {}

  /** Receives the whole body and looks at what it says; unpacking is the operation's. An upload that breaks off leaves nothing. */
  async receive(caller: Caller, body: Readable, wish: ImportWish): Promise<Operation> {
    this.store.readNow((view) => getProject(view, caller.project));
    return this.uploads.receive(caller, body, async (file) => {
      const backup = await readBackupIndex(file, caller.signal);
      await this.checks.runnable(typeOf(backup));
      await this.checks.raw(backup.config.container, { isArriving: true });
      const plan = this.store.readNow((view) => this.plan(view, caller, backup, wish));
      const { project, name } = plan.instance;
      return {
        description: 'Restoring backup',
        project: project.name,
        resources: { instances: [link(project.name, 'instances', name)] },
        failure: 'Create instance from backup',
        run: (signal) => this.carryOut(caller, plan, file, signal),
        over: this.names.reserve(project.name, name),
      };
    });
  }

  private plan(view: View, caller: Caller, backup: DescribedBackup, wish: ImportWish): Plan {
    const name = wish.name === '' ? backup.name : wish.name;
    requireName(instanceNameError, name);
    const project = getProject(view, caller.project);
    if (findInstance(view, project.name, name) !== undefined) throw conflict(`Instance "${name}" already exists`);
    const profileProject = effectiveProject(view, project.name, 'profiles');
    const memberId = this.mounts.memberId(view);
    const pool = this.poolFor(view, { backup, wish, profileProject, memberId });
    const { driver } = this.mounts.usable(pool);
    checkBackend(backup, driver);
    const profiles = profilesOf(view, profileProject, backup.config.container.profiles);
    // An instance brought back is the one it was; beside the one that it was made of it is another.
    const { container } = backup.config;
    refuseShifted(container.config);
    const own = withOwnIdentity(view, withTrustedVolatile(project, typeOf(backup), container.config));
    const identified = { ...backup, config: { ...backup.config, container: { ...container, config: own } } };
    const restored = planRestore(identified, {
      name,
      pool,
      project,
      profileProject,
      memberId,
      profiles,
      uuid: own['volatile.uuid'] || randomUUID(),
      cloudInitId: randomUUID(),
      createdAt: new Date().toISOString(),
      randomMac: () => randomMac(view, project.name),
    });
    const { instance, expanded, snapshots } = restored;
    const { type } = instance;
    demandReferences(view, caller, project.name, instance);
    const origin = { isArriving: true, trusted: instance.config, snapshots: snapshots.length };
    admit(view, this.checks, { project: project.name, name, type, nodeId: memberId, ...layered(instance, expanded) }, origin);
    for (const snapshot of snapshots) {
      const own = { config: snapshot.config, devices: snapshot.devices };
      this.checks.instance(type, { own, expanded: expand(own, profilesOf(view, profileProject, snapshot.profiles)), name }, project.name, {
        isArriving: true,
      });
    }
    const [, root] = rootDisk(expanded.devices);
    if (root['pool'] !== pool) throw invalid('The root disk of the backup cannot be placed in the storage pool');
    const config = keysOfType(type, { ...instance.config, 'volatile.idmap.next': idmapJson(this.idMaps.of(type, expanded.config)) });
    const { size, 'size.state': stateSize } = root;
    const volume = { pool, project: project.name, name, key: instanceKey(project.name, name), type, size, stateSize };
    requireVolumeOptions(view, { ...volume, config: this.volumeContent(volume, backup.config.volume).config });
    return {
      backup,
      instance: { ...instance, config },
      expanded,
      snapshots,
      volume,
      ownerUid: this.idMaps.rootUid(type, expanded.config),
    };
  }

  /** That of the request, else that of the backup, else that of the project's default profile. @throws Fault */
  private poolFor(
    view: View,
    given: { readonly backup: DescribedBackup; readonly wish: ImportWish; readonly profileProject: string; readonly memberId: number },
  ): string {
    const { backup, wish } = given;
    const wanted = wish.pool === '' ? backup.pool : wish.pool;
    if (findStoragePool(view, given.memberId, wanted) !== undefined) return wanted;
    if (wish.pool !== '' || backup.optimized) throw new Fault('internal', 'Storage pool not found: Storage pool not found');
    try {
      return rootDisk(getProfile(view, given.profileProject, 'default').devices)[1]['pool'] ?? '';
    } catch (cause) {
      throw new Fault('internal', `Failed to get root disk device: ${messageOf(cause)}`, {}, { cause });
    }
  }

  /** As every creation: the directories first, the rows last, a note in between. */
  private async carryOut(caller: Caller, plan: Plan, file: string, signal: AbortSignal): Promise<void> {
    const { instance, volume, snapshots } = plan;
    const nics = {
      project: volume.project,
      name: volume.name,
      expandedDevices: plan.expanded.devices,
      expandedConfig: { ...plan.expanded.config, ...instance.config },
    };
    await this.places.creation(volume, async (undo) => {
      await this.unpack(plan, file, undo, signal);
      await this.devices.reserve(nics, undo);
      await this.store.transaction(async (tx) => {
        const instanceId = await insertInstance(tx, instance);
        for (const { profiles: _, ...snapshot } of snapshots) await insertInstanceSnapshot(tx, { ...snapshot, instanceId });
        await this.insertVolumes(tx, plan);
        const context = { type: instance.type, 'storage-pool': volume.pool, location: this.memberName() };
        tx.emit(eventOf(caller, 'instance-created', volume, context));
        for (const { name } of snapshots) tx.emit(snapshotEvent(caller, 'instance-snapshot-created', volume, name));
      });
    });
    await this.devices.attach(nics);
  }

  private async unpack(plan: Plan, file: string, undo: Undo, signal: AbortSignal): Promise<void> {
    const { backup, ownerUid } = plan;
    const volume = { ...plan.volume, config: this.volumeContent(plan.volume, backup.config.volume).config };
    const { optimized } = backup;
    const arrived = { file, optimized, layout: LAYOUTS[volume.type], snapshots: plan.snapshots.map(({ name }) => name) };
    const made = (): void => undo.add('remove the volume', () => this.volumes.remove(volume));
    const checked =
      (fill: Fill): Fill =>
      async (directory, disk, keepsNode) => {
        await fill(directory, disk, keepsNode);
        await requireRoot(volume.type, directory);
      };
    const to: RestoredVolume = {
      create: (fill) => this.volumes.create(volume, checked(fill), ownerUid, () => undefined, signal).then(made),
      createSnapshot: (name, fill) => this.snapshots.create(volume, name, signal, checked(fill)),
      receive: (request) => this.volumes.receive(volume, request, ownerUid).then(made),
    };
    await unpackVolume(arrived, to, signal);
  }

  private async insertVolumes(tx: Tx, { backup, volume, instance, snapshots }: Plan): Promise<void> {
    const { config } = backup;
    const content = this.volumeContent(volume, config.volume);
    const createdAt = config.volume?.createdAt ?? instance.createdAt;
    const contentType = INSTANCE_TYPES[volume.type].volumeContent;
    await insertStorageVolume(tx, { ...volume, nodeId: instance.nodeId, contentType, ...content, createdAt });
    const { id: volumeId } = getStorageVolume(tx, volume);
    for (const { name, createdAt: takenAt } of snapshots) {
      const described = config.volumeSnapshots.get(name);
      await insertVolumeSnapshot(tx, {
        volumeId,
        name,
        ...this.volumeContent(volume, described),
        createdAt: described?.createdAt ?? takenAt,
        expiresAt: undefined,
      });
    }
  }

  private volumeContent(volume: InstanceVolume, described: BackedUpVolume | undefined): { description: string; config: ConfigMap } {
    const { driver } = this.mounts.usable(volume.pool);
    return { description: described?.description ?? '', config: knownConfig(driver, volume, described?.config ?? {}) };
  }
}

/** @throws Fault that names the profiles, as the contract does */
function profilesOf(view: View, project: string, names: readonly string[]) {
  try {
    return names.map((name) => getProfile(view, project, name));
  } catch (error) {
    throw faultFrom(`Failed loading profiles (${names.join(', ')}) for instance`, error);
  }
}

async function requireRoot(type: InstanceType, directory: string): Promise<void> {
  const isWhole =
    type === 'container' ? lstatSync(join(directory, 'rootfs'), { throwIfNoEntry: false })?.isDirectory() : await holdsDisk(directory);
  if (isWhole !== true) throw invalid('Backup is missing a rootfs');
}
