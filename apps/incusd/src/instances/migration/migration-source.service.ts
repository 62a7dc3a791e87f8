import { Inject, Injectable } from '@nestjs/common';
import { Fault, notFound } from '@incus/base/fault.js';
import type { InstancePostTarget } from '@incus/api/instances/instance-migration.js';
import {
  findInstanceSnapshot,
  type InstanceSnapshotRecord,
  listInstanceSnapshots,
} from '@incus/db/repositories/instance-snapshots.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { CRIU_NONE, DISK_SIZE_KEY, type MigratedSnapshot } from '@incus/drivers/storage/transport/migration-messages.js';
import { isStream } from '@incus/drivers/storage/transport/volume-transfer.js';
import { type Caller, link } from '../../access/caller.js';
import { demandInstanceFiles } from '../../access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { InstanceVolumeTransfers } from '../../storage/instance-volume-transfers.port.js';
import type { InstanceVolume } from '../../storage/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { describeForBackup } from '../listing/backup-description.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstancesService } from '../listing/instances.service.js';
import { RunningCopies } from '../snapshots/running-copies.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { LiveMoves } from './live-moves.service.js';
import { checkLiveAnswer, liveFields } from './live-offer.js';
import { ServerHandover } from './server-handover.service.js';
import { dialledOperation, type MigrationLink } from '../../volumes/migration/migration-link.js';
import { Migrations } from '../../volumes/migration/migrations.js';
import { type Offer, offerVolume } from '../../volumes/migration/negotiation.js';
import { progressOn } from '../../volumes/migration/transfer-progress.js';

export interface SentInstance {
  readonly instance: InstanceRecord;
  /** Undefined: the instance itself. */
  readonly snapshot: InstanceSnapshotRecord | undefined;
}

export interface SourceWish {
  /** Undefined: the target dials us. */
  readonly target: InstancePostTarget | undefined;
  readonly instanceOnly: boolean;
  readonly allowInconsistent: boolean;
  /** With its processes. */
  readonly live: boolean;
}

/** The source of a migration to another server, for targets of ours and stock ones. */
@Injectable()
export class MigrationSourceService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(RunningCopies) private readonly copies: RunningCopies,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @Inject(ServerHandover) private readonly handover: ServerHandover,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @Inject(Migrations) private readonly migrations: Migrations,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @throws Fault before any operation is made */
  begin(caller: Caller, sent: SentInstance, wish: SourceWish): Operation {
    const { instance, snapshot } = sent;
    demandInstanceFiles(caller, instance.project, instance.name);
    const isLive = wish.live && snapshot === undefined && this.runtime.isRunning(instance.id);
    if (isLive) this.live.checkForServer(instance);
    this.transfers.types(this.specs.volumeOf(instance));
    const names = snapshot === undefined ? ['instances', instance.name] : ['instances', instance.name, 'snapshots', snapshot.name];
    return this.migrations.send(caller, {
      description: snapshot === undefined ? 'Migrating instance' : 'Transferring snapshot',
      project: instance.project,
      resources: { instances: [link(instance.project, ...names)] },
      dialled: wish.target === undefined ? undefined : dialledOperation(wish.target),
      isLive,
      send: (peer, running, signal) =>
        this.runtime.exclusive(instance.id, isLive ? 'move' : 'snapshot', () =>
          isLive
            ? this.sendLive(this.current(sent), wish, peer, running, signal)
            : this.send(caller, this.current(sent), wish, peer, running, signal),
        ),
    });
  }

  /** Must be called inside the instance's turn. Snapshots and files go first, then QEMU sends disk and memory. */
  private async sendLive(
    sent: SentInstance,
    wish: SourceWish,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const { instance } = sent;
    this.runtime.requireHandle(instance.id);
    this.live.checkForServer(instance);
    await this.live.movableSpec(instance);
    const volume = this.specs.volumeOf(instance);
    const { type, snapshots, outcome } = await offerVolume(peer, {
      ...(await this.offerOf(sent, wish)),
      ...liveFields(instance),
      types: this.transfers.types(volume).filter(({ method }) => method === 'disk'),
      check: checkLiveAnswer,
    });
    peer.watch();
    const order = { signal, onProgress: progressOn(operation, instance.name) };
    try {
      const how = { channel: peer.fs, type, snapshots, refresh: false, allowInconsistent: true, isDiskLater: true };
      await this.transfers.send(volume, undefined, { ...order, ...how });
      await this.handover.send(instance, peer, outcome, order);
    } catch (error) {
      // An internal error here is mostly a connection that the target has closed.
      if (error instanceof Fault && error.kind !== 'internal') throw error;
      throw (await toldWithin(outcome, LIVE_REASON_MS)) ?? error;
    }
  }

  private async offerOf(sent: SentInstance, wish: SourceWish): Promise<Offer> {
    const { instance, snapshot } = sent;
    const volume = this.specs.volumeOf(instance);
    const withSnapshots = snapshot === undefined && !wish.instanceOnly;
    const snapshots = withSnapshots ? this.store.readNow((view) => listInstanceSnapshots(view, instance.id)) : [];
    return {
      types: await this.transfers.typesFor(volume, { refresh: false, withSnapshots: snapshots.length > 0 }),
      volumeSize: await this.transfers.diskBytes(volume, snapshot?.name),
      predump: false,
      snapshots: await Promise.all(snapshots.map((one) => this.sized(volume, migrated(instance, one)))),
      index: (isWanted) => this.describe(sent, isWanted),
    };
  }

  /** Must be called inside the instance's turn. */
  private async send(
    caller: Caller,
    sent: SentInstance,
    wish: SourceWish,
    peer: MigrationLink,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const { instance, snapshot } = sent;
    const volume = this.specs.volumeOf(instance);
    const withSnapshots = snapshot === undefined && !wish.instanceOnly;
    const runs = snapshot === undefined && this.runtime.isRunning(instance.id);
    const offer = { ...(await this.offerOf(sent, wish)), criu: runs ? CRIU_NONE : undefined };
    const { type, refresh, answer, outcome, ...accepted } = await offerVolume(peer, offer);
    const order = {
      channel: peer.fs,
      type,
      refresh,
      volumeOnly: !withSnapshots,
      allowInconsistent: wish.allowInconsistent,
      signal,
      onProgress: progressOn(operation, instance.name),
    };
    const passes = runs && type.method === 'rsync' && answer.criu === CRIU_NONE ? 2 : 1;
    const transfer = async (pass: number): Promise<void> => {
      const send = (): Promise<void> =>
        this.transfers.send(volume, snapshot?.name, { ...order, snapshots: pass === 0 ? accepted.snapshots : [] });
      // What goes first may change under way: the second pass brings what is right.
      const mayChange = snapshot !== undefined || wish.allowInconsistent || isStream(type.method);
      await (!mayChange && pass === passes - 1 ? this.copies.still(caller, instance, send) : send());
    };
    try {
      for (let pass = 0; pass < passes; pass++) await transfer(pass);
    } catch (error) {
      // Why the target gave up is worth more than that it did.
      throw (await toldWithin(outcome, REASON_MS)) ?? error;
    }
    await outcome;
  }

  /** Stock servers cut a disk where nothing but zeros follows, unless its size is among the snapshot's configuration. */
  private async sized(volume: InstanceVolume, snapshot: MigratedSnapshot): Promise<MigratedSnapshot> {
    const bytes = await this.transfers.diskBytes(volume, snapshot.name);
    return bytes === 0 ? snapshot : { ...snapshot, config: { ...snapshot.config, [DISK_SIZE_KEY]: String(bytes) } };
  }

  /** The contract's index is that of backups, but with the names it has in memory. */
  private describe({ instance, snapshot }: SentInstance, isWanted: (snapshot: { readonly name: string }) => boolean): object {
    const config = this.store.readNow((view) =>
      describeForBackup(view, {
        record: instance,
        rendered: this.instances.render(instance),
        volume: this.specs.volumeOf(instance),
        withSnapshots: snapshot === undefined,
        memberId: this.thisMember.id,
      }),
    );
    const { container, snapshots, pool, profiles, volume, volume_snapshots } = config;
    const VolumeSnapshots = volume_snapshots.filter(isWanted);
    return { Container: container, Snapshots: snapshots, Pool: pool, Profiles: profiles, Volume: volume, VolumeSnapshots };
  }

  /** It may have been changed or renamed while others had their turn. */
  private current({ instance, snapshot }: SentInstance): SentInstance {
    return this.store.readNow((view) => {
      const found = findInstanceById(view, instance.id);
      if (found === undefined) throw notFound('Instance not found');
      const wanted = snapshot === undefined ? undefined : findInstanceSnapshot(view, instance.id, snapshot.name);
      if (snapshot !== undefined && wanted === undefined) throw notFound('Instance snapshot not found');
      return { instance: found, snapshot: wanted };
    });
  }
}

/** A target that fails says so at once. */
const REASON_MS = 2_000;
/** The target of a live migration deletes its instance first. */
const LIVE_REASON_MS = 10_000;

/** What a promise fails with, if it does in time. */
async function toldWithin(promise: Promise<unknown>, timeoutMs: number): Promise<Fault | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => {
    timer = setTimeout(() => resolve(undefined), timeoutMs);
  });
  const told = promise.then(
    () => undefined,
    (error: unknown) => (error instanceof Fault ? error : undefined),
  );
  const first = await Promise.race([told, late]);
  clearTimeout(timer);
  return first;
}

const migrated = (instance: InstanceRecord, snapshot: InstanceSnapshotRecord): MigratedSnapshot => ({
  name: snapshot.name,
  config: snapshot.config,
  profiles: instance.profiles,
  ephemeral: instance.ephemeral,
  devices: snapshot.devices,
  architecture: instance.architecture,
  stateful: snapshot.stateful,
  createdAtS: seconds(snapshot.createdAt),
  lastUsedAtS: 0,
  expiresAtS: seconds(snapshot.expiresAt),
});

function seconds(time: string | undefined): number {
  const ms = time === undefined ? Number.NaN : Date.parse(time);
  return Number.isNaN(ms) ? 0 : Math.floor(ms / 1000);
}
