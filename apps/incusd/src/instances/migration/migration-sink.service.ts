import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { insertInstanceSnapshot, type NewInstanceSnapshot } from '@incus/db/repositories/instance-snapshots.repository.js';
import { expand, findInstance, getInstance, insertInstance, type InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects.repository.js';
import { insertVolumeSnapshot } from '@incus/db/repositories/storage-volume-snapshots.repository.js';
import { getStorageVolume, insertStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { CRIU_NONE, type MigrationHeader } from '@incus/drivers/storage/transport/migration-messages.js';
import type { TransferScope } from '@incus/drivers/storage/contract/transfers.js';
import { type Caller, link } from '../../access/caller.js';
import { demandInstanceRefresh, demandReferences } from '../../access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { InstanceVolumeTransfers } from '../../storage/instance-volume-transfers.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { ConfigChecks, type Known } from '../admission/config-checks.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { requireForeignMemory } from '../core/arriving-state.js';
import { eventOf } from '../core/instance-events.js';
import { InstancePowerService } from '../lifecycle/instance-power.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { adoptedConfig } from '../core/own-identity.js';
import { PendingNames } from '../core/pending-names.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { type ArrivingSnapshot, InstanceRefresh } from './instance-refresh.service.js';
import { liveMigration } from './live-migration.js';
import { requireMovable } from './live-moves.service.js';
import { checkLiveOffer, liveFields } from './live-offer.js';
import { ServerHandover } from './server-handover.service.js';
import type { MigrationIndex } from '../../volumes/migration/migration-index.js';
import { dialledOperation, type MigrationLink } from '../../volumes/migration/migration-link.js';
import { type ArrivalSpec, Migrations } from '../../volumes/migration/migrations.js';
import { acceptOffer, type AgreedTransfer } from '../../volumes/migration/negotiation.js';
import { arrivingSnapshots, planSink, type SinkPlan, withoutTemplates } from './sink-plan.js';
import { progressOn } from '../../volumes/migration/transfer-progress.js';
import { requireSnapshotsAllowed, requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';

/** What is agreed with the source before anything comes. */
interface Agreement extends AgreedTransfer {
  readonly snapshots: readonly Omit<NewInstanceSnapshot, 'instanceId'>[];
  readonly twice: boolean;
}

interface Offered {
  readonly peer: MigrationLink;
  readonly offer: MigrationHeader;
  readonly isLive: boolean;
}

/** The target of a migration from another server, ours or a stock one: `POST /1.0/instances` with a source of type `migration`. */
@Injectable()
export class MigrationSinkService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(InstanceRefresh) private readonly refreshing: InstanceRefresh,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(Migrations) private readonly migrations: Migrations,
    @Inject(ServerHandover) private readonly handover: ServerHandover,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @MemberNameOf private readonly memberName: MemberName,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * @param known What the database has of the source, if that is an instance of this cluster.
   * @throws Fault before any operation is made
   */
  async begin(caller: Caller, post: InstancesPost, known: Known = { isArriving: true }): Promise<Operation> {
    const { mode = '' } = post.source;
    if (mode !== 'pull' && mode !== 'push') throw new Fault('not-implemented', `Mode "${mode}" not implemented`);
    const dialled = mode === 'pull' ? dialledOperation(post.source) : undefined;
    const isLive = post.source.live === true;
    if (isLive && post.type !== 'virtual-machine') throw liveMigration();
    const name = post.name === '' ? this.names.free(caller.project) : post.name;
    requireName(instanceNameError, name);
    await this.checks.raw(post, known);
    const existing = post.source.refresh === true ? this.store.readNow((view) => findInstance(view, caller.project, name)) : undefined;
    if (existing !== undefined) demandInstanceRefresh(caller, name);
    if (existing !== undefined && isLive) throw invalid(`Live migration cannot refresh the existing VM "${name}". Use --stateless`);
    const take = existing === undefined ? await this.creation(caller, post, name, known) : this.refresh(caller, post, existing);
    return this.migrations.receive(caller, {
      description: 'Creating instance',
      project: caller.project,
      resources: { instances: [link(caller.project, 'instances', name)] },
      dialled,
      isLive,
      failure: 'Error transferring instance data: Failed migration on target',
      ...take,
    });
  }

  private async creation(caller: Caller, post: InstancesPost, name: string, known: Known): Promise<Take> {
    await this.checks.runnable(post.type === '' ? 'container' : post.type);
    const pools = this.volumes.poolNames();
    const { checks, idMaps } = this;
    const given = { project: caller.project, name, nodeId: this.thisMember.id, pools, checks, idMaps, known };
    const plan = await this.store.read((view) => planSink(view, post, given));
    this.store.readNow((view) => demandReferences(view, caller, caller.project, plan.instance));
    this.volumes.checkPool(plan.volume.pool);
    const mayBeLive = post.source.live === true;
    if (mayBeLive) {
      if (this.thisMember.isEvacuated) throw new Fault('forbidden', 'Cluster member is evacuated');
      requireForeignMemory(this.store.readNow((view) => getProject(view, caller.project)));
      requireMovable(plan.nics, () => false);
    }
    let isLive = false;
    return {
      over: this.names.reserve(plan.volume.project, name),
      receive: async (peer, operation, signal) => {
        const offer = await peer.receiveHeader();
        isLive = checkLiveOffer(peer, offer, mayBeLive ? plan.nics : undefined);
        const create = (): Promise<Agreement> =>
          this.receiveNew(caller, isLive ? withoutTemplates(plan) : plan, { peer, offer, isLive }, operation, signal);
        await (isLive ? this.handover.receive(caller, plan, peer, create, signal) : create());
      },
      after: async (signal) => {
        if (!post.start || isLive) return;
        const record = await this.store.read((view) => getInstance(view, plan.volume.project, name));
        await this.power.apply(caller, record, { action: 'start', timeout: -1, force: false, stateful: false }, signal);
      },
    };
  }

  private async receiveNew(
    caller: Caller,
    plan: SinkPlan,
    { peer, offer, isLive }: Offered,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<Agreement> {
    const { volume, instance } = plan;
    if (await this.transfers.exists(volume)) throw new Fault('internal', 'Volume already exists on storage but not in database');
    const snapshots = this.snapshotsIn(offer, volume);
    this.store.readNow((view) => requireSnapshotsAllowed(view, volume.project, snapshots.length));
    await this.judge(instance.project.name, instance, snapshots);
    const live = isLive ? liveFields(plan.nics) : {};
    const agreed = await this.agree(peer, offer, volume, { snapshots, refresh: false, withSnapshots: snapshots.length > 0 }, live);
    if (isLive) peer.watch();
    const names = snapshots.map((snapshot) => snapshot.name);
    await this.places.creation(volume, async (undo) => {
      const order = { channel: peer.fs, type: agreed.type, snapshots: names, refresh: false, twice: agreed.twice, signal };
      const config = this.transfers.known(volume, agreed.index.volume.config);
      this.store.readNow((view) => requireVolumeOptions(view, { ...volume, config }));
      await this.transfers.receive({ ...volume, config }, { ...order, onProgress: progressOn(operation, instance.name) }, plan.ownerUid);
      undo.add('remove the volume', () => this.volumes.remove(volume));
      await this.devices.reserve(plan.nics, undo);
      await this.store.transaction(async (tx) => {
        const instanceId = await insertInstance(tx, instance);
        for (const snapshot of snapshots)
          await insertInstanceSnapshot(tx, { ...snapshot, instanceId, config: adoptedConfig(snapshot.config, instance.config) });
        const described = { description: agreed.index.volume.description, config };
        const { nodeId, createdAt } = instance;
        const contentType = INSTANCE_TYPES[instance.type].volumeContent;
        await insertStorageVolume(tx, { ...volume, nodeId, contentType, createdAt, ...described });
        const { id: volumeId } = getStorageVolume(tx, volume);
        for (const { name, createdAt: takenAt } of snapshots)
          await insertVolumeSnapshot(tx, {
            volumeId,
            name,
            ...this.describe(volume, agreed.index, name),
            createdAt: takenAt,
            expiresAt: undefined,
          });
        const context = { type: instance.type, 'storage-pool': volume.pool, location: this.memberName() };
        tx.emit(eventOf(caller, 'instance-created', volume, context));
        for (const name of names) tx.emit(snapshotEvent(caller, 'instance-snapshot-created', volume, name));
      });
    });
    return agreed;
  }

  /** An instance of that name gets the files and snapshots; what it is otherwise it stays. */
  private refresh(caller: Caller, post: InstancesPost, existing: InstanceRecord): Take {
    if (existing.nodeId !== this.thisMember.id) throw notImplemented('refreshing an instance of another member');
    this.refreshing.target(existing.id);
    return {
      receive: (peer, operation, signal) =>
        this.runtime.exclusive(existing.id, 'restore', () => this.receiveAgain(caller, post, existing.id, peer, operation, signal)),
    };
  }

  private async receiveAgain(
    caller: Caller,
    post: InstancesPost,
    id: number,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const instance = this.refreshing.target(id);
    const volume = this.specs.volumeOf(instance);
    const offer = await peer.receiveHeader();
    checkLiveOffer(peer, offer, undefined);
    const offered = this.snapshotsIn(offer, volume);
    await this.judge(instance.project, instance, offered);
    const excludeOlder = post.source.refresh_exclude_older === true;
    const missing = post.source.instance_only === true ? [] : await this.refreshing.clear(caller, instance, offered, excludeOlder);
    const snapshots = offered.filter(({ name }) => missing.includes(name));
    const withSnapshots = offered.length > 0 && post.source.instance_only !== true;
    const agreed = await this.agree(peer, offer, volume, { snapshots, refresh: true, withSnapshots });
    const arriving = snapshots.map((row): ArrivingSnapshot => ({ row, volume: this.describe(volume, agreed.index, row.name) }));
    const names = snapshots.map((snapshot) => snapshot.name);
    const order = { channel: peer.fs, type: agreed.type, snapshots: names, refresh: true, twice: agreed.twice, signal };
    const receive = (): Promise<void> =>
      this.transfers.receive(
        volume,
        { ...order, onProgress: progressOn(operation, instance.name) },
        this.idMaps.rootUid(instance.type, instance.expandedConfig),
      );
    await this.refreshing.replace(caller, instance, arriving, receive);
  }

  private snapshotsIn(offer: MigrationHeader, { pool, type, project }: InstanceVolume): Agreement['snapshots'] {
    return arrivingSnapshots(offer, pool, { type, projectConfig: this.store.readNow((view) => getProject(view, project).config) });
  }

  /** What snapshots are is as little trusted as what the instance is: one day they are brought back. */
  private async judge(
    project: string,
    instance: Pick<InstanceRecord, 'name' | 'type' | 'profiles'>,
    snapshots: Agreement['snapshots'],
  ): Promise<void> {
    const profiles = this.store.readNow((view) => requestedProfiles(view, effectiveProject(view, project, 'profiles'), instance.profiles));
    for (const snapshot of snapshots) {
      await this.checks.raw(snapshot, { isArriving: true });
      this.checks.instance(instance.type, { own: snapshot, expanded: expand(snapshot, profiles), name: instance.name }, project, {
        isArriving: true,
      });
    }
  }

  private async agree(
    peer: MigrationLink,
    offer: MigrationHeader,
    volume: InstanceVolume,
    wanted: Pick<Agreement, 'snapshots'> & TransferScope,
    live: Pick<MigrationHeader, 'criu' | 'liveHardware'> = {},
  ): Promise<Agreement> {
    if (offer.isShifted) throw notImplemented('migration of containers whose files have shifted owners');
    const { refresh, snapshots } = wanted;
    const runs = offer.criu === CRIU_NONE;
    const agreed = await acceptOffer(peer, offer, {
      types: await this.transfers.typesFor(volume, wanted),
      snapshots: snapshots.map(({ name }) => name),
      refresh,
      criu: runs ? CRIU_NONE : undefined,
      predump: false,
      ...live,
    });
    return { ...agreed, snapshots, twice: runs && agreed.type.method === 'rsync' };
  }

  /** Of a snapshot's volume; where nothing is said, what is said of the volume itself. */
  private describe(
    volume: InstanceVolume,
    index: MigrationIndex,
    snapshot: string,
  ): { description: string; config: Record<string, string> } {
    const described = index.snapshots.get(snapshot) ?? index.volume;
    return { description: described.description, config: this.transfers.known(volume, described.config) };
  }
}

/** What differs between a new instance and one that is refreshed. */
type Take = Pick<ArrivalSpec, 'receive' | 'over' | 'after'>;
