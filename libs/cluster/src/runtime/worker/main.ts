import { parentPort } from 'node:worker_threads';
import { invariant } from '@incus/base/invariant.js';
import { probeOfFolder } from '../log/stall-watch.js';
import { Consensus } from './consensus.js';
import { loadGrpc, openTransport } from './member-transport.js';
import type { ToWorker } from './protocol.js';

/** The thread of consensus. */
const port = parentPort;
invariant(port !== null, 'this is the code of a worker');
const consensus = new Consensus({
  post: (messages, transfers) => port.postMessage(messages, transfers as ArrayBuffer[]),
  soon: setImmediate,
  openTransport,
  probeOf: probeOfFolder,
  // Without listeners and handles the thread ends by itself; what keeps it from it is a mistake that tests should see.
  ended: () => port.close(),
});
port.on('message', (messages: readonly ToWorker[]) => consensus.hear(messages));
// While the log is being opened. `openTransport` reports a failure.
loadGrpc().catch(() => undefined);
