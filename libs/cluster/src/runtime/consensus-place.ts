import { existsSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import type { Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { finalFault } from './final-fault.js';
import { NoTransport } from './transport/no-transport.js';
import { Consensus } from './worker/consensus.js';
import type { FromWorker, ToWorker } from './worker/protocol.js';

/** Where consensus runs, as the store's side sees it. */
export interface ConsensusPlace {
  /** See `Outbox`. */
  readonly soon: (work: () => void) => void;
  readonly post: (messages: readonly ToWorker[], transfers: readonly ArrayBuffer[]) => void;
  /** Ends it, also when the store does not answer it any more. */
  readonly terminate: () => void;
}

/** Begins it there. Nothing is told before the call is over. */
export type FindPlace = (events: ConsensusEvents) => ConsensusPlace;

export interface ConsensusEvents {
  heard(messages: readonly FromWorker[]): void;
  /** It cannot go on. */
  failed(fault: Fault): void;
  /** Nothing of it is left. The last event. */
  ended(): void;
}

/** Three spaces of 4 MiB, as `bin/incusd` sets for the main thread. The default is four times as much. */
const YOUNG_MIB = 12;

/**
 * A thread of its own: nothing that the API does may cost an election, and no disk that hesitates a heartbeat.
 * @param url Where its code is. Undefined: where the build put it.
 */
export const inAnotherThread =
  (url?: URL): FindPlace =>
  (events) => {
    const worker = new Worker(url ?? findWorker(), { name: 'raft', resourceLimits: { maxYoungGenerationSizeMb: YOUNG_MIB } });
    const failed = (error: unknown): void => events.failed(finalFault('The thread of the cluster log failed', error));
    worker.on('message', (messages: readonly FromWorker[]) => events.heard(messages));
    worker.on('messageerror', failed);
    worker.on('error', failed);
    worker.on('exit', () => events.ended());
    return {
      soon: setImmediate,
      post: (messages, transfers) => worker.postMessage(messages, transfers),
      terminate: () => void worker.terminate(),
    };
  };

/**
 * The store's own thread, for a member that nobody can reach: it has no heartbeat to miss and nobody to answer, and waking another
 * thread twice for every change would take longer than the disk does.
 */
export const inThisThread: FindPlace = (events) => {
  const consensus = new Consensus({
    soon: queueMicrotask,
    post: (messages) => queueMicrotask(() => events.heard(messages)),
    openTransport: async () => new NoTransport(),
    ended: () => events.ended(),
  });
  const post = (messages: readonly ToWorker[]): void => {
    try {
      consensus.hear(messages);
    } catch (error) {
      events.failed(finalFault('The cluster log failed', error));
    }
  };
  return { soon: queueMicrotask, post, terminate: () => consensus.abandon() };
};

/** The bundled worker beside the daemon, or else the compiled one. */
function findWorker(): URL {
  const candidates = ['./incusd-raft.cjs', './worker/main.js', '../../dist/runtime/worker/main.js'].map(
    (path) => new URL(path, import.meta.url),
  );
  const found = candidates.find((url) => existsSync(url));
  invariant(found !== undefined, 'the worker was built');
  return found;
}
