import { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { LogIndex } from '../../ports/replicated-log.js';
import type { MemberSettings } from '../options.js';
import type { Transport } from '../transport/transport.js';
import { type DiskProbe } from '../log/stall-watch.js';
import { GroupMember } from './group-member.js';
import { type FromWorker, Outbox, plainFault, type ToWorker } from './protocol.js';
import { StorePort } from './store-port.js';

/** What is beyond a member's part of the log. */
export interface ConsensusSurroundings {
  /** Brings messages to the store's side. */
  readonly post: (messages: readonly FromWorker[], transfers: readonly ArrayBuffer[]) => void;
  /** See `Outbox`. */
  readonly soon: (work: () => void) => void;
  readonly openTransport: (settings: MemberSettings, kept: LogIndex) => Promise<Transport>;
  /** Undefined: the disk is not watched for stalls, because there is no member to tell. */
  readonly probeOf?: (folder: string) => DiskProbe;
  /** It was closed, and does nothing any more. */
  readonly ended: () => void;
}

/** Everything that must not wait for the API, as seen by whoever brings it the store's messages: a thread of its own, or not. */
export class Consensus {
  private readonly outbox: Outbox<FromWorker>;
  private readonly store: StorePort;
  private member: GroupMember | undefined;
  private starting: Promise<void> = Promise.resolve();
  private note = '';
  private closing: Promise<void> | undefined;
  /** What the store has. Undefined: it will not say. */
  private recorded = (_index: LogIndex | undefined): void => undefined;

  constructor(private readonly around: ConsensusSurroundings) {
    this.outbox = new Outbox<FromWorker>(around.post, around.soon);
    this.store = new StorePort(this.outbox);
  }

  hear(messages: readonly ToWorker[]): void {
    for (const message of messages) this.hearOne(message);
  }

  /** Ends it without the store, which may not answer any more. */
  abandon(): void {
    this.store.failAll(new Fault('unavailable', 'The cluster log is closed'));
    this.closing ??= this.close(0);
  }

  private hearOne(message: ToWorker): void {
    switch (message.kind) {
      case 'start':
        this.starting = this.start(message);
        return;
      case 'recorded':
        return this.recorded(message.index);
      case 'note':
        this.note = message.note;
        return this.member?.noteChanged();
      case 'close':
        this.closing ??= this.close(message.id);
        return;
      case 'done':
      case 'failed':
        return this.store.hear(message);
      default:
        invariant(this.member !== undefined, 'nothing is asked before the start');
        return this.member.hear(message);
    }
  }

  private async start({ id, settings, shared }: Extract<ToWorker, { kind: 'start' }>): Promise<void> {
    const recordedIndex = new Promise<LogIndex>((resolve, reject) => {
      this.recorded = (index) => (index === undefined ? reject(new Fault('unavailable', 'The cluster log is closed')) : resolve(index));
    });
    // A start that fails before asks no more.
    recordedIndex.catch(() => undefined);
    try {
      const { outbox, store, around } = this;
      const place = { outbox, store, openTransport: around.openTransport, note: () => this.note, probe: around.probeOf?.(settings.folder) };
      this.member = await GroupMember.start(settings, new Int32Array(shared), place, recordedIndex);
      outbox.push({ kind: 'done', id, value: this.member.address });
    } catch (error) {
      this.outbox.push({ kind: 'failed', id, fault: plainFault(error) });
    }
  }

  private async close(id: number): Promise<void> {
    try {
      // One that was never told what the store has does not start any more.
      this.recorded(undefined);
      await this.starting;
      await this.member?.close();
      this.outbox.push({ kind: 'done', id, value: undefined });
    } catch (error) {
      this.outbox.push({ kind: 'failed', id, fault: plainFault(error) });
    }
    this.outbox.flush();
    this.around.ended();
  }
}
