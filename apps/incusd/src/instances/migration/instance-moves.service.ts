import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom, invalid, messageOf, notFound } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { instanceBackups } from '@incus/db/repositories/backups.repository.js';
import { beginMove, callOffMove, commitMove, type InstanceMove } from '@incus/db/repositories/instance-moves.repository.js';
import { deleteInstanceSnapshot, listInstanceSnapshots, setSnapshotDevices } from '@incus/db/repositories/instance-snapshots.repository.js';
import { findInstanceById, type InstanceRecord, updateInstance } from '@incus/db/repositories/instances.repository.js';
import { findNodeById, getNode, type NodeRecord } from '@incus/db/repositories/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import type { Caller } from '../../access/caller.js';
import type { MemberRequest } from '../../member/member-client.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { Log } from '../../log.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volume-snapshots.port.js';
import { InstanceVolumeTransfers } from '../../storage/instance-volume-transfers.port.js';
import { StoreOf } from '../../store.port.js';
import { BackupFiles, instancePlace } from '../../volumes/backups/backup-files.js';
import { ClusterCpus } from '../placement/cluster-cpus.service.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { eventOf } from '../core/instance-events.js';
import type { InstanceMover } from '../core/instance-move.port.js';
import { InstanceRestartService } from '../lifecycle/instance-restart.service.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { hostShutdownMs } from '../lifecycle/power-actions.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { LiveMoves } from './live-moves.service.js';
import { type Offer, receiveAcceptance, receiveArrival, refusalAfterFailure } from './move-protocol.js';
import { type MoveEnd, MoveSettlement } from '../intents/move-settlement.js';
import { watchPeer } from './peer-watch.js';
import { type Changes, planRelocation, type Relocation } from '../placement/relocation-plan.js';
import { WebSocketChannel } from '../../volumes/migration/websocket-channel.js';
import { afterRestart } from '../lifecycle/failed-restart.js';
import { ForeignObjects } from '../../volumes/foreign-objects.port.js';

export interface MoveOptions extends Changes {
  /** What becomes of an instance that runs: it is refused; stopped, moved and started again; or runs on. Default: refused. */
  readonly whileRunning?: 'refuse' | 'restart' | 'live';
  readonly signal?: AbortSignal;
  /** Bytes of the step that is under way. */
  readonly onProgress?: (bytes: number) => void;
}

/** A move to another member. */
interface Departure {
  readonly plan: Relocation;
  readonly move: InstanceMove;
  readonly target: NodeRecord;
  readonly options: MoveOptions;
  /** It runs, and is to go on there. */
  readonly isLive: boolean;
  /** The target sees the volume. */
  readonly isShared: boolean;
}

/** The target starts it as anybody's; that may include a snapshot. */
const START_MS = 600_000;

/**
 * Moves instances to other members of the cluster. To be asked on the member that has the instance.
 *
 * An instance is whole on exactly one member at any time, and its row says on which: the volume is copied, then one
 * transaction changes the row, then the former volume is removed. Both ends note what they are about, and whoever fails or
 * comes back after a crash goes by the row (`MoveSettlement`).
 */
@Injectable()
export class InstanceMoves implements InstanceMover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(BackupFiles) private readonly backups: BackupFiles,
    @Inject(MoveSettlement) private readonly settlement: MoveSettlement,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @throws Fault before anything is done. */
  check(instance: InstanceRecord, target: NodeRecord, options: MoveOptions = {}): void {
    if (target.id !== this.thisMember.id && this.store.readNow((view) => instanceBackups.list(view, instance.id)).length > 0)
      throw invalid('Instances with backups cannot be moved');
    const { whileRunning = 'refuse' } = options;
    if (this.runtime.isRunning(instance.id) && whileRunning === 'refuse') throw invalid('Instance must be stopped to be moved statelessly');
    if (this.runtime.isRunning(instance.id) && whileRunning === 'live')
      this.live.check(instance, { isHere: target.id === this.thisMember.id });
    if (!this.peers.isReachable(target)) throw invalid('Target cluster member is offline');
  }

  moveAway(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    { isLive, signal }: Parameters<InstanceMover['moveAway']>[3],
  ): Promise<void> {
    return this.move(caller, instance, target.name, { signal, whileRunning: isLive ? 'live' : 'refuse' });
  }

  /**
   * @param toMember Its name; this one's own: to another pool or project.
   * @throws Fault; then the instance is where it was, and runs if it ran.
   */
  async move(caller: Caller | undefined, given: Pick<InstanceRecord, 'id'>, toMember: string, options: MoveOptions = {}): Promise<void> {
    const signal = options.signal ?? new AbortController().signal;
    const target = await this.store.read((view) => this.memberOf(view, toMember));
    const moved = await this.runtime.exclusive(given.id, 'move', async () => {
      const instance = await this.current(given.id);
      this.check(instance, target, options);
      // A volume that members share stays in place.
      if (target.id === this.thisMember.id || !this.specs.isShared(instance))
        await this.foreign.check(this.specs.volumeOf(instance), { action: 'move' });
      const wasRunning = this.runtime.isRunning(instance.id) && options.whileRunning !== 'live';
      if (wasRunning) await this.end(instance);
      try {
        await this.relocate(caller, instance, target, options, signal);
      } catch (error) {
        throw wasRunning ? await afterRestart(error, this.startAgain(caller, given.id, signal)) : error;
      }
      return { instance, wasRunning };
    });
    if (!moved.wasRunning) return;
    await this.startThere(caller, moved.instance.id, target).catch(async (error: unknown) => {
      await this.takeBack(caller, moved.instance, target, signal).catch((cause: unknown) => {
        throw new Fault('internal', `${messageOf(error)}, and does not come back: ${messageOf(cause)}`, {}, { cause });
      });
      throw error;
    });
  }

  /** Must be called inside the instance's turn. */
  private async relocate(
    caller: Caller | undefined,
    instance: InstanceRecord,
    target: NodeRecord,
    options: MoveOptions,
    signal: AbortSignal,
  ): Promise<void> {
    const plan = this.store.readNow((view) =>
      planRelocation(view, instance, this.specs.volumeOf(instance), { ...options, nodeId: target.id }, this.checks),
    );
    await this.checks.raw(plan.after, { config: instance.expandedConfig, devices: instance.expandedDevices });
    const move: InstanceMove = { instanceId: instance.id, targetNodeId: target.id, token: randomUUID() };
    const isInPlace = plan.from.pool === plan.to.pool && plan.from.key === plan.to.key;
    if (target.id === this.thisMember.id) await this.moveHere(caller, instance, plan, move, options, signal);
    else {
      const isShared = isInPlace && this.specs.isShared(instance);
      const isLive = this.runtime.isRunning(instance.id);
      if (isLive) await this.cpus.requireFit(instance, target);
      if (isShared && !isLive) await this.handOver(caller, instance, plan, move);
      else await this.moveThere(caller, instance, { plan, move, target, options, isLive, isShared }, signal);
    }
  }

  /** To another pool or under another name: both ends are here. */
  private async moveHere(
    caller: Caller | undefined,
    instance: InstanceRecord,
    plan: Relocation,
    move: InstanceMove,
    options: MoveOptions,
    signal: AbortSignal,
  ): Promise<void> {
    const isLive = this.runtime.isRunning(instance.id);
    let running: InstanceSpec | undefined;
    const { from, to } = plan;
    if (from.pool === to.pool && from.key === to.key) throw conflict(`Instance "${to.name}" already exists`);
    await this.settlement.settleEarlier(to);
    if (await this.transfers.exists(to)) throw conflict(`Volume "${to.key}" is there already`);
    const ends: readonly [MoveEnd, MoveEnd] = [
      { volume: from, kind: 'departure', token: move.token },
      { volume: to, kind: 'arrival', token: move.token },
    ];
    for (const end of ends) this.settlement.note(end);
    let failure: Error = new Fault('internal', 'The instance did not move');
    let belongsThere = false;
    try {
      await this.store.transaction(async (tx) => beginMove(tx, move));
      const names = plan.snapshots.map((snapshot) => snapshot.name);
      const ownerUid = this.idMaps.rootUid(plan.after.type, plan.after.expandedConfig);
      await this.snapshots.copy({ volume: from, snapshot: undefined }, to, names, { ownerUid, still: (copy) => copy(), signal });
      if (isLive) running = await this.live.copyHere(instance, plan.after, { signal, onProgress: options.onProgress ?? (() => undefined) });
      await this.backups.follow(instancePlace(from.key), instancePlace(to.key));
      await this.commit(caller, instance, plan, move);
    } catch (error) {
      failure = error as Error;
    } finally {
      // In this order: the first ends the pause of an instance that runs. Where one fails, the other is settled all the same.
      const departure = this.settlement.settle(ends[0]);
      const arrival = departure.catch(() => undefined).then(() => this.settlement.settle(ends[1]));
      const [stayed, moved] = await Promise.all([departure, arrival]);
      belongsThere = moved;
      if (stayed) await this.backups.follow(instancePlace(to.key), instancePlace(from.key));
    }
    if (!belongsThere) throw failure;
    if (running !== undefined) return this.runtime.setApplied(instance.id, running);
    await this.forget(instance);
    await Undo.run((undo) => this.devices.reserve(plan.after, undo)).catch((error: unknown) =>
      this.log.warn({ reason: messageOf(error), instance: to.name }, 'could not update DNS and DHCP after a rename'),
    );
  }

  /** Both members see the volume: it changes hands with the rows, and both follow them (`SharedInstances`). */
  private async handOver(caller: Caller | undefined, instance: InstanceRecord, plan: Relocation, move: InstanceMove): Promise<void> {
    await this.store.transaction(async (tx) => beginMove(tx, move));
    await this.commit(caller, instance, plan, move).catch(async (error: unknown) => {
      const isOpen = await this.store.transaction(async (tx) => callOffMove(tx, move.token));
      if (isOpen) throw error;
    });
    this.runtime.depart(instance.id);
    await this.forget(instance);
  }

  private async moveThere(caller: Caller | undefined, instance: InstanceRecord, what: Departure, signal: AbortSignal): Promise<void> {
    const { plan, move, target } = what;
    const end: MoveEnd = { volume: plan.from, kind: 'departure', token: move.token };
    // The caller's rights are checked here; the socket is for members only.
    const socket = await this.peers.webSocket(target, 'moves');
    const lost = new AbortController();
    socket.once('close', () => lost.abort());
    const channel = new WebSocketChannel(socket);
    const stopWatching = watchPeer(this.peers, target, channel);
    const abort = (): void => channel.abort(new Fault('internal', 'Cancelled'));
    signal.addEventListener('abort', abort, { once: true });
    this.settlement.note(end);
    let failure: Error = new Fault('internal', 'The instance did not move');
    let belongsHere = true;
    let isCommitted = false;
    try {
      await this.store.transaction(async (tx) => beginMove(tx, move));
      const changes = await this.send(instance, channel, what, AbortSignal.any([signal, lost.signal]));
      await this.commit(caller, instance, { ...plan, after: withConfig(plan.after, changes) }, move);
      isCommitted = true;
      await sendDocument(channel, { committed: true });
    } catch (error) {
      const isCut = !(error instanceof Fault) && socket.readyState !== socket.OPEN;
      const cut = `Cluster member "${target.name}" closed the connection during the move; its log has the cause`;
      failure = isCut ? new Fault('internal', cut, {}, { cause: error }) : (error as Error);
    } finally {
      signal.removeEventListener('abort', abort);
      stopWatching();
      // What became of it is decided by the rows: a commit may have failed only in the telling.
      belongsHere = await this.settlement.settle(end).finally(() => channel.close());
    }
    if (belongsHere) throw failure;
    if (!isCommitted) this.log.warn({ reason: failure.message, instance: instance.name }, 'move committed, although the reply was lost');
    this.runtime.depart(instance.id);
    await this.forget(instance);
  }

  /** @returns What is different about the instance there. */
  private async send(
    instance: InstanceRecord,
    channel: WebSocketChannel,
    { plan, move, target, options, isLive, isShared }: Departure,
    signal: AbortSignal,
  ): Promise<ConfigMap> {
    const { pool, project, name } = plan.to;
    const snapshots = plan.snapshots.map((snapshot) => snapshot.name);
    const types = (await this.transfers.typesFor(plan.from, { refresh: false, withSnapshots: snapshots.length > 0 }))
      .filter(({ method }) => !isLive || method === 'disk')
      .map(({ method, features }) => ({ method, features: [...features] }));
    const live = !isLive ? {} : ({ live: isShared ? 'shared' : 'copied' } as const);
    const offer: Offer = { instance: move.instanceId, token: move.token, pool, project, name, snapshots, types, ...live };
    await sendDocument(channel, offer);
    const type = await receiveAcceptance(channel, isLive);
    const onProgress = options.onProgress ?? ((): void => undefined);
    const order = { channel, type, snapshots, refresh: false, allowInconsistent: isLive, isDiskLater: isLive, signal, onProgress };
    try {
      if (!isShared) await this.transfers.send(plan.from, undefined, order);
      if (!isLive) return await receiveArrival(channel);
      await receiveArrival(channel);
      await this.live.send(instance, { target, token: move.token, isShared }, { signal, onProgress });
      return await receiveArrival(channel);
    } catch (error) {
      // A reason of our own; the target only knows that it was left alone.
      if (isLive && error instanceof Fault && error.kind !== 'internal') throw error;
      // Here there is only a broken pipe when the target gave up.
      const refusal = await refusalAfterFailure(channel);
      throw refusal === undefined ? error : faultFrom(`Cluster member "${target.name}"`, refusal);
    }
  }

  private async commit(caller: Caller | undefined, instance: InstanceRecord, plan: Relocation, move: InstanceMove): Promise<void> {
    const { from, to, after } = plan;
    const kept = new Set(plan.snapshots.map((snapshot) => snapshot.id));
    await this.store.transaction(async (tx) => {
      for (const { id, name } of listInstanceSnapshots(tx, instance.id)) {
        if (kept.has(id)) continue;
        await deleteInstanceSnapshot(tx, id);
        await this.snapshots.removeRow(tx, from, name);
      }
      commitMove(tx, move, from, to, after);
      await updateInstance(tx, instance.id, plan.profileProject, after);
      if (to.pool !== from.pool) for (const { id, devices } of plan.snapshots) setSnapshotDevices(tx, id, devices);
      await instanceBackups.followOwner(tx, instance.id, to.name);
      tx.emit(eventOf(caller, 'instance-updated', after));
    });
  }

  /** What this member kept of it beside the volume. */
  private async forget(instance: InstanceRecord): Promise<void> {
    try {
      await this.runtime.driver(instance.type).forget({ id: instance.id, key: this.specs.volumeOf(instance).key });
      await this.devices.release(instance);
      await this.devices.reattach(
        instance,
        this.store.readNow((view) => findInstanceById(view, instance.id)),
      );
    } catch (error) {
      this.log.warn({ reason: messageOf(error), instance: instance.name }, 'could not delete all files of a moved instance');
    }
  }

  private async end(instance: InstanceRecord): Promise<void> {
    const timeoutMs = hostShutdownMs(instance);
    if (timeoutMs > 0) {
      await this.stops
        .interrupt(instance, { force: false, timeoutMs })
        .catch((error: unknown) => this.log.warn({ reason: messageOf(error), instance: instance.name }, 'clean shutdown failed'));
    }
    if (this.runtime.isRunning(instance.id)) await this.stops.interrupt(instance, KILL);
  }

  private async startAgain(caller: Caller | undefined, id: number, signal: AbortSignal): Promise<void> {
    await this.restarts.startAfterFailure(caller, await this.current(id), signal);
  }

  /** @throws Fault when it moved but does not start there. */
  private async startThere(caller: Caller | undefined, id: number, target: NodeRecord): Promise<void> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    const body = { action: 'start', timeout: -1, force: false, stateful: false };
    await this.askFor(target, { method: 'PUT', path: pathOf(instance, '/state'), body }, caller).catch((error: unknown) => {
      throw faultFrom(`The instance does not start on cluster member "${target.name}"`, error);
    });
  }

  /** It is to run: where it did, as it was, if it cannot elsewhere. */
  private async takeBack(caller: Caller | undefined, before: InstanceRecord, from: NodeRecord, signal: AbortSignal): Promise<void> {
    const there = await this.store.read((view) => findInstanceById(view, before.id));
    if (there === undefined) throw notFound('Instance not found');
    const { pool } = this.specs.volumeOf(before);
    const body = { name: before.name, migration: true, live: false, pool: this.specs.volumeOf(there).pool === pool ? '' : pool };
    const path = `${pathOf(there)}&target=${encodeURIComponent(this.thisMember.name)}`;
    await this.askFor(from, { method: 'POST', path, body }, caller);
    await this.store.transaction((tx) => updateInstance(tx, before.id, effectiveProject(tx, before.project, 'profiles'), before));
    await this.runtime.exclusive(before.id, 'start', () => this.startAgain(caller, before.id, signal));
  }

  private async askFor(node: NodeRecord, request: MemberRequest, caller: Caller | undefined): Promise<void> {
    const begun = await this.peers.ask<OperationRecord>(node, { ...request, timeoutMs: START_MS }, caller);
    await this.peers.ended(node, begun, caller);
  }

  private memberOf(view: View, name: string): NodeRecord {
    const own = name === this.thisMember.name ? findNodeById(view, this.thisMember.id) : undefined;
    return own ?? getNode(view, name);
  }

  private async current(id: number): Promise<InstanceRecord> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found');
    if (instance.nodeId !== this.thisMember.id) throw new Fault('conflict', 'The instance is on another member');
    return instance;
  }
}

const withConfig = (instance: InstanceRecord, changes: ConfigMap): InstanceRecord => ({
  ...instance,
  config: { ...instance.config, ...changes },
  expandedConfig: { ...instance.expandedConfig, ...changes },
});

const pathOf = ({ name, project }: InstanceRecord, below = ''): string =>
  `/1.0/instances/${encodeURIComponent(name)}${below}?project=${encodeURIComponent(project)}`;
