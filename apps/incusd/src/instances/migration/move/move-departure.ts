import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import type { Caller } from '../../../core/access/caller.js';
import { Log } from '../../../core/log.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { InstanceVolumeTransfers } from '../../../storage/instance-volumes/instance-volume-transfers.port.js';
import { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { attachedVolumes } from '../../devices/disk/disk-selectors.js';
import { MoveEnds, moveEnd } from '../ends/move-ends.js';
import { LiveMoves } from '../live/live-moves.service.js';
import type { PlannedMove } from './move-planner.js';
import { type Offer, receiveAcceptance, receiveArrival } from './move-protocol.js';
import { lastRefusal, refusalAfterFailure } from '../ends/move-refusals.js';
import { MoveRecords } from './move-records.js';
import { watchPeer } from '../ends/peer-watch.js';

/** Sends an instance to another member, where `MoveReception` receives it. */
@Injectable()
export class MoveDeparture {
  constructor(
    @Inject(MoveRecords) private readonly records: MoveRecords,
    @Inject(MoveEnds) private readonly ends: MoveEnds,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /**
   * Must be called while holding the instance's lock. Resolves when the rows say that the instance is on the target.
   * @returns why a VM on a shared pool did not resume there
   */
  async run(caller: Caller | undefined, planned: PlannedMove, signal: AbortSignal): Promise<Fault | undefined> {
    const { instance, plan, move, target } = planned;
    const end = moveEnd('departure', plan.from, move.token);
    // The caller's rights are checked here; the socket is for members only.
    const socket = await this.peers.webSocket(target, 'moves');
    const lost = new AbortController();
    socket.once('close', () => lost.abort());
    const channel = new WebSocketChannel(socket);
    const stopWatching = watchPeer(this.peers, target, channel);
    const abort = (): void => channel.abort(new Fault('internal', 'Cancelled'));
    signal.addEventListener('abort', abort, { once: true });
    await this.ends.begin(end).catch((error: unknown) => {
      stopWatching();
      channel.close();
      throw error;
    });
    let failure: Error = new Fault('internal', 'The instance did not move');
    let belongsHere = true;
    let isCommitted = false;
    let refusal: Fault | undefined;
    try {
      await this.records.begin(planned);
      const changes = await this.send(channel, planned, AbortSignal.any([signal, lost.signal]));
      await this.records.commit(caller, planned, changes);
      isCommitted = true;
      await sendDocument(channel, { committed: true });
    } catch (error) {
      const isCut = !(error instanceof Fault) && socket.readyState !== socket.OPEN;
      const cut = `Cluster member "${target.name}" closed the connection during the move; its log has the cause`;
      failure = isCut ? new Fault('internal', cut, {}, { cause: error }) : (error as Error);
    } finally {
      signal.removeEventListener('abort', abort);
      try {
        // The rows decide the outcome: a commit that reported an error may still have been applied.
        belongsHere = await this.ends.conclude(end);
        // The target resumes the VM only when it has the locks, which this member has just released.
        if (isCommitted && planned.isLive && planned.isShared) refusal = await lastRefusal(channel);
      } finally {
        stopWatching();
        channel.close();
      }
    }
    if (belongsHere) throw failure;
    if (!isCommitted) this.log.warn({ reason: failure.message, instance: instance.name }, 'move committed, although the reply was lost');
    return refusal;
  }

  /** @returns The keys that the target has changed. */
  private async send(
    channel: WebSocketChannel,
    { instance, plan, move, target, isLive, isShared, onProgress }: PlannedMove,
    signal: AbortSignal,
  ): Promise<ConfigMap> {
    const { pool, project, name } = plan.to;
    const snapshots = plan.snapshots.map((snapshot) => snapshot.name);
    const types = (await this.transfers.typesFor(plan.from, { refresh: false, withSnapshots: snapshots.length > 0 }))
      .filter(({ method }) => !isLive || method === 'disk')
      .map(({ method, features }) => ({ method, features: [...features] }));
    const live = !isLive ? {} : ({ live: isShared ? 'shared' : 'copied' } as const);
    const offer: Offer = { instance: move.instanceId, token: move.token, pool, project, name, snapshots, types, ...live };
    if (isLive) await this.volumes.lend(isShared ? plan.from : undefined, attachedVolumes(instance));
    await sendDocument(channel, offer);
    const type = await receiveAcceptance(channel);
    const order = { channel, type, snapshots, refresh: false, allowInconsistent: isLive, isDiskLater: isLive, signal, onProgress };
    try {
      if (!isShared) await this.transfers.send(plan.from, undefined, order);
      if (!isLive) return await receiveArrival(channel);
      await receiveArrival(channel);
      await this.live.send(instance, { target, token: move.token, isShared }, { signal, onProgress });
      return await receiveArrival(channel);
    } catch (error) {
      // The source has refused; the target only sees a closed connection.
      if (isLive && error instanceof Fault && error.kind !== 'internal') throw error;
      // When the target gives up, the source only sees a broken pipe.
      const refusal = await refusalAfterFailure(channel);
      throw refusal === undefined ? error : faultFrom(`Cluster member "${target.name}"`, refusal);
    }
  }
}
