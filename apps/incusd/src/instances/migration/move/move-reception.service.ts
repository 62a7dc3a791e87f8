import { Inject, Injectable } from '@nestjs/common';
import type { WebSocket } from 'ws';
import { conflict, Fault, invalid, messageOf } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { findNodeById } from '@incus/db/repositories/nodes.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import type { TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { IdMaps } from '../../id-maps/id-maps.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { instanceKey } from '../../../access/qualified-names.js';
import { InstanceDevices } from '../../devices/instance-devices.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { LiveConnections } from '../live/live-connections.js';
import { LiveMoves } from '../live/live-moves.service.js';
import { type Peers, PeersOf } from '../../../member/peers.js';
import { Log } from '../../../log.js';
import { InstanceVolumeTransfers } from '../../../storage/instance-volume-transfers.port.js';
import type { InstanceVolume } from '../../../storage/instance-volumes.port.js';
import { StoreOf } from '../../../store.port.js';
import { agreeOn, type Offer, OfferSchema, refusalOf } from './move-protocol.js';
import { type MoveEnd, MoveSettlement } from '../../intents/move-settlement.js';
import { watchPeer } from './peer-watch.js';
import { WebSocketChannel } from '../../../volumes/migration/websocket-channel.js';

/** How long this replica may take to apply what the source committed before its offer. */
const CATCH_UP_MS = 10_000;

/** The target of a move between members. `MoveDeparture` is the source. */
@Injectable()
export class MoveReception {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(MoveSettlement) private readonly settlement: MoveSettlement,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @Inject(LiveConnections) private readonly connections: LiveConnections,
    @InstanceVolumeTransfers private readonly transfers: InstanceVolumeTransfers,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /** Resolves when the move has succeeded or failed. */
  async receive(socket: WebSocket): Promise<void> {
    const channel = new WebSocketChannel(socket);
    const abort = new AbortController();
    socket.once('close', () => abort.abort(new Fault('internal', 'The connection was closed')));
    try {
      await this.take(channel, abort.signal);
    } catch (error) {
      this.log.warn({ reason: messageOf(error) }, 'incoming move failed');
      // Best effort: if the connection is lost, the source reports that.
      await sendDocument(channel, refusalOf(error)).catch(() => undefined);
    } finally {
      channel.close();
    }
  }

  private async take(channel: WebSocketChannel, signal: AbortSignal): Promise<void> {
    const offered = OfferSchema.safeParse(await receiveDocument(channel));
    if (!offered.success) throw invalid('Invalid instance offer');
    const offer = offered.data;
    await this.store.caughtUp(CATCH_UP_MS);
    const { instance, volume, type } = await this.plan(offer);
    const live = offer.live === undefined ? undefined : this.connections.expect(offer.token, signal);
    const source = this.store.readNow((view) => findNodeById(view, instance.nodeId));
    const stopWatching = source === undefined ? undefined : watchPeer(this.peers, source, channel);
    const end: MoveEnd = { volume, kind: 'arrival', token: offer.token };
    const undo = new Undo();
    this.settlement.note(end);
    let belongsHere = false;
    try {
      await sendDocument(channel, { type, live: live !== undefined });
      const order = { channel, type, snapshots: offer.snapshots, refresh: false, twice: false, signal, onProgress: () => undefined };
      if (offer.live !== 'shared') await this.transfers.receive(volume, order, this.idMaps.rootUid(instance.type, instance.expandedConfig));
      await this.devices.reserve({ ...instance, project: offer.project, name: offer.name }, undo);
      await sendDocument(channel, {});
      const arrival = live === undefined ? undefined : await this.live.receive(instance, volume, live.accept, signal);
      const { isHere, stop } = this.live.untilHere(instance);
      if (arrival !== undefined) await sendDocument(channel, { changes: arrival.changes });
      // If the connection closes without this message, the rows decide.
      const told = receiveDocument(channel).then(
        () => true,
        () => false,
      );
      const isCommitted = await Promise.race([told, isHere.then(() => true)]).finally(stop);
      // The VM is paused until here, so it resumes before the move is settled.
      if (isCommitted) await arrival?.begin();
    } finally {
      live?.end();
      stopWatching?.();
      belongsHere = await this.settlement.settle(end);
      if (belongsHere) this.runtime.arrive(instance.id);
      else for (const failure of await undo.rollback()) this.log.warn({ failure }, 'could not clean up after a cancelled move');
    }
  }

  private async plan(
    offer: Offer,
  ): Promise<{ readonly instance: InstanceRecord; readonly volume: InstanceVolume; readonly type: TransferType }> {
    const instance = this.store.readNow((view) => findInstanceById(view, offer.instance));
    if (instance === undefined) throw new Fault('not-found', 'Instance not found');
    const type = agreeOn(offer.types, this.transfers.types({ pool: offer.pool, type: instance.type }));
    const { pool, project, name } = offer;
    const from = this.specs.volumeOf(instance);
    const config = this.store.readNow((view) => findStorageVolume(view, from))?.config;
    const volume = { ...from, config, pool, project, name, key: instanceKey(project, name) };
    await this.settlement.settleEarlier(volume);
    // Settling removes a noted volume, so an existing one must be refused first.
    if (offer.live !== 'shared' && (await this.transfers.exists(volume)))
      throw conflict(`Volume "${volume.key}" already exists in the target pool`);
    return { instance, volume, type };
  }
}
