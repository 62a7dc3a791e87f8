import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { ReplicaOrder } from '@incus/drivers/storage/contract/replicas.js';
import { receiveDocument, sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { clock } from '../../../core/clock.js';
import { refusalAfterFailure, refusalOfTarget } from '../../../instances/migration/ends/move-refusals.js';
import { watchPeer } from '../../../instances/migration/ends/peer-watch.js';
import type { Peers } from '../../../core/member/peers.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';
import type { Answer, Command, Greeting, Held } from './protocol.js';

export interface LinkOptions {
  readonly signal: AbortSignal;
  /** Gets all bytes that were transferred so far. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
}

/** A frozen guest does not wait for a receiver that is silent for so long. */
const HURRIED = { silentMs: 3_000, waitedMs: 3_000 };

/** The sender's end of the connection that `protocol.ts` describes. */
export class ReplicaLink {
  private readonly aborted = new AbortController();
  private readonly startedAtMs = performance.now();
  private sentBytes = 0;
  private held: readonly Held[] = [];

  private constructor(
    private readonly peers: Peers,
    readonly target: NodeRecord,
    private readonly channel: WebSocketChannel,
    private readonly onProgress: LinkOptions['onProgress'],
  ) {}

  /** Connects, greets, runs `work` and closes. @throws Fault with the receiver's error, if it has sent one */
  static async use<T>(
    peers: Peers,
    target: NodeRecord,
    greeting: Greeting,
    options: LinkOptions,
    work: (link: ReplicaLink) => Promise<T>,
  ): Promise<T> {
    options.signal.throwIfAborted();
    if (!peers.isReachable(target)) throw new Fault('unavailable', `Cluster member "${target.name}" cannot be reached`);
    const socket = await peers.webSocket(target, 'replicas');
    const link = new ReplicaLink(peers, target, new WebSocketChannel(socket), options.onProgress);
    const stopWatching = watchPeer(peers, target, link.channel);
    const cancel = (): void => link.abort(new Fault('internal', 'Cancelled'));
    options.signal.addEventListener('abort', cancel, { once: true });
    try {
      options.signal.throwIfAborted();
      link.held = (await link.ask(greeting)).held ?? [];
      return await work(link);
    } finally {
      options.signal.removeEventListener('abort', cancel);
      stopWatching();
      link.channel.close();
    }
  }

  get signal(): AbortSignal {
    return this.aborted.signal;
  }

  heldOf(volume: number): Held {
    return this.held.find((one) => one.volume === volume) ?? { volume, mark: '', hasBase: false, snapshots: [] };
  }

  async ask(message: Greeting | Command): Promise<Answer> {
    await sendDocument(this.channel, message).catch((error: unknown) => this.fail(error));
    return this.answer();
  }

  /** Gives a command that has data. */
  async send(command: Command, data: (order: ReplicaOrder, answer: Answer) => Promise<void>): Promise<void> {
    const [answer, before] = [await this.ask(command), this.sentBytes];
    const onProgress = (bytes: number): void => {
      this.sentBytes = before + bytes;
      this.onProgress?.(this.sentBytes);
    };
    await data({ channel: this.channel, signal: this.signal, onProgress }, answer).catch((error: unknown) => this.fail(error));
    await this.answer();
  }

  async commit(takenAt: string, keys?: ConfigMap): Promise<void> {
    await this.ask({
      do: 'commit',
      takenAt,
      keys,
      sentBytes: this.sentBytes,
      durationMs: Math.round(performance.now() - this.startedAtMs),
    });
  }

  /** Runs work that a guest waits for. @param late The error after `limitMs`. */
  async hurried(limitMs: number, late: string, work: () => Promise<void>): Promise<void> {
    const timer = clock.after(limitMs, () => this.abort(new Fault('internal', late)));
    const silent = new Fault('unavailable', `Cluster member "${this.target.name}" does not respond`);
    const stopWatching = this.peers.waitFor(this.target, HURRIED, () => this.abort(silent));
    try {
      await work();
    } finally {
      clearTimeout(timer);
      stopWatching();
    }
  }

  private abort(reason: Fault): void {
    this.aborted.abort(reason);
    this.channel.abort(reason);
  }

  private async answer(): Promise<Answer> {
    const received = await receiveDocument(this.channel).catch((error: unknown) => this.fail(error));
    const refusal = refusalOfTarget(received);
    if (refusal !== undefined) throw faultFrom(`Cluster member "${this.target.name}"`, refusal);
    return received as Answer;
  }

  /** When the receiver gives up, the sender only sees a broken pipe. */
  private async fail(error: unknown): Promise<never> {
    this.signal.throwIfAborted();
    const refusal = await refusalAfterFailure(this.channel);
    if (refusal !== undefined) throw faultFrom(`Cluster member "${this.target.name}"`, refusal);
    throw error instanceof Fault ? error : new Fault('internal', `The transfer failed: ${messageOf(error)}`, {}, { cause: error });
  }
}
