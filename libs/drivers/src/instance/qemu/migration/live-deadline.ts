import { Fault } from '@incus/base/fault.js';
import type { LiveConnect, LiveConnection } from '../../capabilities/live-migration.js';

const BASE_MINUTES = 10;
/** The guest is throttled while its memory is sent, so that phase gets less time. */
const MINUTES_PER_GIB = { disk: 5, memory: 2 };
/** The longest delay that a timer takes, about 24 days. */
const MINUTES_MAX = Math.floor(2 ** 31 / 60_000);

/** Limits the time of each phase of a live migration, at its source. */
export class LiveDeadline {
  /** Aborts when the caller cancels or a phase takes too long. */
  readonly signal: AbortSignal;
  readonly connect: LiveConnect;
  private readonly expiry = new AbortController();
  private readonly connections: LiveConnection[] = [];

  constructor(connect: LiveConnect, signal: AbortSignal) {
    this.signal = AbortSignal.any([signal, this.expiry.signal]);
    this.connect = async (name) => {
      const connection = await connect(name);
      this.connections.push(connection);
      if (this.signal.aborted) connection.destroy();
      return connection;
    };
  }

  /** @param bytes Size of the disks or of the memory. @throws Fault `unavailable` when `work` takes too long */
  async limit(phase: keyof typeof MINUTES_PER_GIB, bytes: number, work: () => Promise<void>): Promise<void> {
    const minutes = Math.min(MINUTES_MAX, BASE_MINUTES + Math.ceil((MINUTES_PER_GIB[phase] * bytes) / 2 ** 30));
    const timer = setTimeout(() => {
      this.expiry.abort();
      // QEMU cannot cancel a write that the target does not answer.
      for (const connection of this.connections) connection.destroy();
    }, minutes * 60_000);
    try {
      await work();
    } catch (error) {
      if (!this.expiry.signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
    }
    if (this.expiry.signal.aborted)
      throw new Fault(
        'unavailable',
        `Live migration cancelled: the ${phase} was not transferred within ${minutes} minutes. The VM keeps running at the source. ` +
          'Try again when it is less busy, or use --stateless',
      );
  }
}
