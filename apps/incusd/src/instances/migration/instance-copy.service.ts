import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound, notImplemented } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { withInstanceType } from '@incus/api/instances/instance-type.js';
import { instanceNameError, requireName, splitSnapshotName } from '@incus/api/values/names.js';
import {
  findInstanceSnapshot,
  getInstanceSnapshot,
  insertInstanceSnapshot,
  type InstanceSnapshotRecord,
  listInstanceSnapshots,
} from '@incus/db/repositories/instance-snapshots.repository.js';
import {
  expand,
  findInstance,
  findInstanceById,
  getInstance,
  insertInstance,
  type InstanceRecord,
  type NewInstance,
} from '@incus/db/repositories/instances.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage-volume-snapshots.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { ProfileDefinition } from '@incus/db/repositories/profiles.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../access/caller.js';
import { demandInstanceFiles, demandInstanceRefresh, demandReferences } from '../../access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { type CopiedVolume, InstanceVolumeSnapshots } from '../../storage/instance-volume-snapshots.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { eventOf } from '../core/instance-events.js';
import { InstancePowerService } from '../lifecycle/instance-power.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { instanceKey } from '../../access/qualified-names.js';
import { type DeviceEntry, rootDisk } from '../core/device-selectors.js';
import { missingVolatile } from '../devices/device-rules.js';
import type { DeviceOwner } from '../devices/device-type.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { InstanceRefresh } from './instance-refresh.service.js';
import { snapshotDevices } from '../placement/relocation-plan.js';
import { adoptedConfig, withOwnIdentity } from '../core/own-identity.js';
import { PendingNames } from '../core/pending-names.js';
import { randomMac } from '../devices/nic/random-mac.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { RunningCopies } from '../snapshots/running-copies.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { admit, layered } from '../admission/instance-admission.js';
import { requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';
import { withTrustedVolatile } from '../admission/guarded-volatile.js';

interface Source {
  readonly instance: InstanceRecord;
  readonly snapshot: InstanceSnapshotRecord | undefined;
}

/** Everything decided about a copy before anything is done. */
interface Plan {
  readonly source: Source;
  readonly instance: NewInstance;
  readonly volume: InstanceVolume;
  readonly profiles: readonly ProfileDefinition[];
  readonly root: DeviceEntry;
  readonly nics: DeviceOwner;
  readonly ownerUid: number;
  readonly withSnapshots: boolean;
  readonly allowInconsistent: boolean;
  readonly start: boolean;
}

/** `POST /1.0/instances` with a source of type `copy`: from an instance of this server or from one of its snapshots. */
@Injectable()
export class InstanceCopyService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(RunningCopies) private readonly copies: RunningCopies,
    @Inject(InstanceRefresh) private readonly refreshing: InstanceRefresh,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @MemberNameOf private readonly memberName: MemberName,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  async copy(caller: Caller, asked: InstancesPost): Promise<Operation> {
    const post = withInstanceType(asked);
    const sourceName = post.source.source ?? '';
    if (sourceName === '') throw invalid('Must specify a source instance');
    const sourceProject = (post.source.project ?? '') === '' ? caller.project : (post.source.project ?? '');
    demandInstanceFiles(caller, sourceProject, sourceName);
    const name = post.name === '' ? this.names.free(caller.project) : post.name;
    requireName(instanceNameError, name);
    const existing = post.source.refresh === true ? this.store.readNow((view) => findInstance(view, caller.project, name)) : undefined;
    if (existing !== undefined)
      return this.refresh(
        caller,
        post,
        existing,
        this.store.readNow((view) => findSource(view, sourceProject, sourceName)),
      );
    const original = await this.store.read((view) => findSource(view, sourceProject, sourceName));
    await this.checks.raw(post, original.snapshot ?? original.instance);
    const plan = await this.store.read((view) =>
      this.plan(view, caller, post, { name, source: findSource(view, sourceProject, sourceName) }),
    );
    const giveUpName = this.names.reserve(caller.project, name);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: caller.project,
      resources: { instances: [link(caller.project, 'instances', name), link(sourceProject, 'instances', sourceName)] },
      run: async (_operation, signal) => {
        try {
          await this.runtime.exclusive(plan.source.instance.id, 'snapshot', () => this.carryOut(caller, plan, signal));
        } finally {
          giveUpName();
        }
        if (plan.start) await this.start(caller, plan, signal);
      },
    });
  }

  /** An instance of the name is there, and gets files and snapshots of the source as it is now. @throws Fault before any operation is made */
  private refresh(caller: Caller, post: InstancesPost, existing: InstanceRecord, source: Source): Operation {
    demandInstanceRefresh(caller, existing.name);
    if (existing.nodeId !== this.thisMember.id) throw notImplemented('refreshing an instance of another member');
    if (existing.id === source.instance.id) throw invalid('An instance cannot be refreshed from itself');
    this.refreshing.target(existing.id);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: existing.project,
      resources: { instances: [link(existing.project, 'instances', existing.name)] },
      run: (_operation, signal) =>
        this.inTurns(source.instance.id, existing.id, () => this.refreshNow(caller, post, existing.id, this.current(source), signal)),
    });
  }

  /** Of both instances, always in the same order: two refreshes of each other must not wait for each other. */
  private inTurns(source: number, target: number, work: () => Promise<void>): Promise<void> {
    const turn = (id: number, inner: () => Promise<void>): Promise<void> =>
      this.runtime.exclusive(id, id === source ? 'snapshot' : 'restore', inner);
    const [first, second] = source < target ? [source, target] : [target, source];
    return turn(first, () => turn(second, work));
  }

  private async refreshNow(caller: Caller, post: InstancesPost, id: number, source: Source, signal: AbortSignal): Promise<void> {
    const target = this.refreshing.target(id);
    const volume = this.specs.volumeOf(target);
    const from: CopiedVolume = { volume: this.specs.volumeOf(source.instance), snapshot: source.snapshot?.name };
    const withSnapshots = source.snapshot === undefined && post.source.instance_only !== true;
    const all = withSnapshots ? this.store.readNow((view) => listInstanceSnapshots(view, source.instance.id)) : [];
    const excludeOlder = post.source.refresh_exclude_older === true;
    const missing = withSnapshots ? await this.refreshing.clear(caller, target, all, excludeOlder) : [];
    const rows = this.store.readNow((view) => listVolumeSnapshots(view, getStorageVolume(view, from.volume).id));
    const arriving = all
      .filter(({ name }) => missing.includes(name))
      .map((snapshot) => ({
        row: { ...snapshot, devices: snapshotDevices(snapshot, target.profileContents, rootDisk(target.expandedDevices)) },
        volume: rows.find(({ name }) => name === snapshot.name) ?? { description: '', config: {} },
      }))
      .map(({ row, volume: { description, config } }) => ({ row, volume: { description, config } }));
    const isStill = source.snapshot !== undefined || post.source.allow_inconsistent;
    const still = <T>(copy: () => Promise<T>): Promise<T> => (isStill ? copy() : this.copies.still(caller, source.instance, copy));
    const options = { ownerUid: this.idMaps.rootUid(target.type, target.expandedConfig), still, signal };
    await this.refreshing.replace(caller, target, arriving, () => this.snapshots.replace(from, volume, missing, options));
  }

  private plan(view: View, caller: Caller, post: InstancesPost, chosen: { readonly name: string; readonly source: Source }): Plan {
    const { name, source } = chosen;
    if (post.stateful && source.instance.name !== name) {
      throw invalid(`Instance name cannot be changed during stateful copy (${quote(source.instance.name)} to ${quote(name)})`);
    }
    const project = getProject(view, caller.project);
    if (findInstance(view, project.name, name) !== undefined) throw conflict(`Instance "${name}" already exists`);
    const profileProject = effectiveProject(view, project.name, 'profiles');
    const profileNames = post.profiles ?? source.instance.profiles;
    const profiles = requestedProfiles(view, profileProject, profileNames);
    const from = source.snapshot ?? source.instance;
    const copied = copiedConfig(from.config);
    // For a refresh, clients send the volatile keys of the source along.
    const given = withTrustedVolatile(project, source.instance.type, { ...copied, ...post.config }, copied);
    const own = {
      config: withOwnIdentity(view, given),
      devices: { ...from.devices, ...post.devices },
    };
    demandReferences(view, caller, project.name, { devices: own.devices, profiles: profileNames });
    const expanded = expand(own, profiles);
    const { type, architecture } = source.instance;
    const withSnapshots = source.snapshot === undefined && post.source.instance_only !== true;
    admit(
      view,
      this.checks,
      { project: project.name, name, type, nodeId: this.thisMember.id, ...layered(own, expanded) },
      {
        stored: { ...source.instance.expandedConfig, ...from.config },
        knownDevices: { ...source.instance.expandedDevices, ...from.devices },
        trusted: own.config,
        snapshots: withSnapshots ? listInstanceSnapshots(view, source.instance.id).length : 0,
      },
    );
    const root = rootDisk(expanded.devices);
    const { pool = '', size } = root[1];
    this.volumes.checkPool(pool);
    const { config: volumeConfig } = getStorageVolume(view, this.specs.volumeOf(source.instance));
    requireVolumeOptions(view, { project: project.name, pool, config: volumeConfig });
    const uuid = randomUUID();
    const baseImage = post.source['base-image'] ?? '';
    const config = keysOfType(type, {
      'volatile.last_state.idmap': '[]',
      ...own.config,
      ...(baseImage === '' ? {} : { 'volatile.base_image': baseImage }),
      'volatile.apply_template': 'copy',
      'volatile.cloud-init.instance-id': randomUUID(),
      'volatile.idmap.base': '0',
      'volatile.idmap.next': idmapJson(this.idMaps.of(type, expanded.config)),
      'volatile.uuid': uuid,
      'volatile.uuid.generation': uuid,
      ...missingVolatile(expanded.devices, expanded.config, () => randomMac(view, project.name)),
    });
    return {
      source,
      instance: {
        project,
        profileProject,
        nodeId: this.thisMember.id,
        name,
        type,
        architecture,
        ephemeral: post.ephemeral,
        description: post.description,
        createdAt: new Date().toISOString(),
        profiles: profileNames,
        devices: own.devices,
        config,
      },
      volume: { pool, project: project.name, name, key: instanceKey(project.name, name), type, size },
      profiles,
      root,
      nics: { project: project.name, name, expandedDevices: expanded.devices, expandedConfig: { ...expanded.config, ...config } },
      ownerUid: this.idMaps.rootUid(type, expanded.config),
      withSnapshots,
      allowInconsistent: post.source.allow_inconsistent,
      start: post.start,
    };
  }

  /** Must be called inside the source's turn. As every creation: the directories first, the rows last, a note in between. */
  private async carryOut(caller: Caller, plan: Plan, signal: AbortSignal): Promise<void> {
    const { volume } = plan;
    const source = this.current(plan.source);
    const snapshots = plan.withSnapshots ? this.store.readNow((view) => listInstanceSnapshots(view, source.instance.id)) : [];
    const names = snapshots.map((snapshot) => snapshot.name);
    const from: CopiedVolume = { volume: this.specs.volumeOf(source.instance), snapshot: source.snapshot?.name };
    const still = <T>(copy: () => Promise<T>): Promise<T> =>
      source.snapshot === undefined && !plan.allowInconsistent ? this.copies.still(caller, source.instance, copy) : copy();
    await this.places.creation(volume, async (undo) => {
      await this.snapshots.copy(from, volume, names, { ownerUid: plan.ownerUid, still, signal });
      undo.add('remove the volume', () => this.volumes.remove(volume));
      await this.devices.reserve(plan.nics, undo);
      await this.store.transaction(async (tx) => {
        const instanceId = await insertInstance(tx, plan.instance);
        for (const snapshot of snapshots) {
          const config = adoptedConfig(snapshot.config, plan.instance.config);
          await insertInstanceSnapshot(tx, {
            ...snapshot,
            instanceId,
            config,
            devices: snapshotDevices(snapshot, plan.profiles, plan.root),
          });
        }
        await this.snapshots.copyRows(tx, from, volume, names);
        const target = { project: volume.project, name: volume.name };
        const context = { type: volume.type, 'storage-pool': volume.pool, location: this.memberName() };
        tx.emit(eventOf(caller, 'instance-created', target, context));
        for (const name of names) tx.emit(snapshotEvent(caller, 'instance-snapshot-created', target, name));
      });
    });
    await this.devices.attach(plan.nics);
  }

  /** The source may have been renamed or changed while others had their turn. */
  private current({ instance, snapshot }: Source): Source {
    return this.store.readNow((view) => {
      const found = findInstanceById(view, instance.id);
      if (found === undefined) throw notFound('Instance not found');
      const wanted = snapshot === undefined ? undefined : findInstanceSnapshot(view, instance.id, snapshot.name);
      if (snapshot !== undefined && wanted === undefined) throw notFound('Instance_snapshot not found');
      return { instance: found, snapshot: wanted };
    });
  }

  private async start(caller: Caller, plan: Plan, signal: AbortSignal): Promise<void> {
    const instance = await this.store.read((view) => getInstance(view, plan.volume.project, plan.volume.name));
    await this.power.apply(caller, instance, { action: 'start', timeout: -1, force: false, stateful: false }, signal);
  }
}

/** @throws Fault `not-found` */
function findSource(view: View, project: string, name: string): Source {
  const { parent, snapshot } = splitSnapshotName(name);
  if (snapshot === undefined) return { instance: getInstance(view, project, parent), snapshot: undefined };
  return getInstanceSnapshot(view, project, parent, snapshot);
}

/** Volatile keys are the source's own, but for those that tell of the files that are copied. */
export const copiedConfig = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(
    Object.entries(config).filter(
      ([key]) => !key.startsWith('volatile.') || key === 'volatile.base_image' || key === 'volatile.last_state.idmap',
    ),
  );
