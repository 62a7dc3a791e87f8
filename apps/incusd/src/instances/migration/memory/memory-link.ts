import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { GuestMemory } from '@incus/drivers/instance/capabilities/process-saving.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { clock } from '../../../core/clock.js';
import type { Peers } from '../../../core/member/peers.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import type { Transit } from '../../guest/state-transits.js';
import { refusalAfterFailure, refusalOfTarget } from '../ends/move-refusals.js';
import { watchPeer } from '../ends/peer-watch.js';
import type { MemoryOffer } from './memory-protocol.js';

/** A guest can make the reads of its memory slow, or endless through FUSE. It must not hold up its move for longer than a slow network. */
const aheadMsMax = (bytes: number): number => 30_000 + bytes / 5_000;

export const newToken = (): string => randomBytes(16).toString('hex');

/** The source's end of the connection that `memory-protocol.ts` describes. */
export class MemoryLink {
  private readonly aborted = new AbortController();
  private readonly stopWatching: () => void;

  private constructor(
    peers: Peers,
    private readonly target: NodeRecord,
    private readonly channel: WebSocketChannel,
    readonly transit: Transit,
  ) {
    this.stopWatching = watchPeer(peers, target, channel);
  }

  static async connect(peers: Peers, target: NodeRecord, transit: Transit): Promise<MemoryLink> {
    return new MemoryLink(peers, target, new WebSocketChannel(await peers.webSocket(target, 'memory')), transit);
  }

  /** Sends the memory of the running container. @param sender The ID of this member. */
  async sendAhead(sender: number, { pids }: GuestMemory, signal: AbortSignal): Promise<void> {
    const { instanceId: instance, token, bytes, area } = this.transit;
    const cancel = (): void => this.abort();
    signal.throwIfAborted();
    signal.addEventListener('abort', cancel, { once: true });
    const timer = clock.after(aheadMsMax(bytes), () => this.abort('It takes too long'));
    // A reader that waits for FUSE outlasts its kill.
    const aborted = once(this.aborted.signal, 'abort').then(() => this.aborted.signal.throwIfAborted());
    try {
      await Promise.race([aborted, this.ask(sendDocument(this.channel, { instance, sender, token, bytes } satisfies MemoryOffer))]);
      await Promise.race([aborted, this.ask(area.sendAhead(this.channel, { pids, bytes }, this.aborted.signal))]);
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', cancel);
    }
  }

  sendState(): Promise<void> {
    return this.ask(this.transit.area.sendState(this.channel, this.aborted.signal));
  }

  /** Also ends a transfer that is under way. */
  abort(why = 'Cancelled'): void {
    const reason = new Fault('internal', why);
    this.stopWatching();
    this.aborted.abort(reason);
    this.channel.abort(reason);
  }

  /** When the target gives up, the source only sees a broken pipe. */
  private async ask(sent: Promise<void>): Promise<void> {
    const refusal = await sent.then(
      async () => refusalOfTarget(await receiveDocument(this.channel)),
      async (error: unknown) => (await refusalAfterFailure(this.channel)) ?? Promise.reject(error),
    );
    if (refusal !== undefined) throw faultFrom(`Cluster member "${this.target.name}"`, refusal);
  }
}
