import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { InstanceDevices } from '../../devices/instance-devices.js';
import type { LiveConnections } from '../live/live-connections.js';
import { LiveMoves } from '../live/live-moves.service.js';
import { Log } from '../../../core/log.js';
import type { Offer } from './move-protocol.js';
import { MoveEnds, moveEnd } from '../ends/move-ends.js';
import type { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import { type ArrivalPlan, IncomingVolumes } from './incoming-volumes.js';

/** The connections to the source member. */
interface SourceLink {
  readonly channel: WebSocketChannel;
  readonly signal: AbortSignal;
  /** Undefined unless the VM is migrated live. */
  readonly live: ReturnType<LiveConnections['expect']> | undefined;
  /** Called when the source is no longer needed, before the move is concluded. */
  readonly release: () => void;
}

/** Receives an instance whose offer was accepted, and keeps or removes it when the move has ended. */
@Injectable()
export class MoveArrival {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(IncomingVolumes) private readonly volumes: IncomingVolumes,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @Inject(MoveEnds) private readonly ends: MoveEnds,
    @Log private readonly log: Log,
  ) {}

  async receive(offer: Offer, plan: ArrivalPlan, { channel, signal, live, release }: SourceLink): Promise<void> {
    const { instance, volume, type } = plan;
    const end = moveEnd('arrival', volume, offer.token);
    const undo = new Undo();
    await this.ends.begin(end).catch((error: unknown) => {
      release();
      throw error;
    });
    let belongsHere = false;
    try {
      await sendDocument(channel, { type, live: live !== undefined });
      await this.volumes.receive(offer, plan, channel, signal);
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
      // The VM is paused until here, so it resumes before the move is concluded.
      if (isCommitted) await arrival?.begin();
    } finally {
      release();
      belongsHere = await this.ends.conclude(end);
      if (belongsHere) this.runtime.arrive(instance.id);
      else for (const failure of await undo.rollback()) this.log.warn({ failure }, 'could not clean up after a cancelled move');
    }
  }
}
