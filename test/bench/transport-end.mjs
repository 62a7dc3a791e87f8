/** One end of the transport benchmark. As a child process or worker, it is the far end and answers every message. */
import { X509Certificate } from 'node:crypto';
import { parentPort } from 'node:worker_threads';
import { selfSignedCertificate } from '../../libs/client/dist/self-signed.js';
import { memberId } from '../../libs/cluster/dist/raft/types.js';
import { GrpcTransport } from '../../libs/cluster/dist/runtime/transport/grpc-transport.js';

/**
 * @import { RaftMessage } from '../../libs/cluster/dist/raft/messages.js'
 * @typedef {Record<'near' | 'far', ReturnType<typeof generateIdentity>>} Identities
 * @typedef {{ kind: 'open', identities: Identities, peer: string } | { kind: 'close' }} Command
 */

/** @param {string} name */
export function generateIdentity(name) {
  const identity = selfSignedCertificate({ commonName: name, usage: 'server' });
  return { ...identity, fingerprint: new X509Certificate(identity.certificate).fingerprint256.replaceAll(':', '').toLowerCase() };
}

/** @param {keyof Identities} name @param {Identities} identities @param {{ message: (message: RaftMessage) => void }} listener */
export async function openEnd(name, identities, listener = { message: () => {} }) {
  const { certificate, key } = identities[name];
  const transport = new GrpcTransport({
    cluster: 'bench',
    self: memberId(name),
    listen: '127.0.0.1:0',
    identity: { certificate, key },
    peers: [],
    kept: 0,
  });
  await transport.start({
    // Each section of the benchmark replaces `listener.message`.
    message: (message) => listener.message(message),
    proposal: async () => 'accepted',
    request: async (_from, _kind, body) => body,
    dismissed: () => {},
    refused: () => {},
    gone: () => {},
    reached: () => {},
    kept: () => 0,
    logEnd: () => ({ term: 0, last: { index: 0, term: 0 }, hasLeader: false, isStopped: false }),
    isFull: () => false,
    isStalled: () => false,
    note: () => '',
    noteHeard: () => undefined,
  });
  const address = transport.address();
  if (address === undefined) throw new Error(`The ${name} end is not listening`);
  return { transport, listener, address };
}

const port = parentPort ?? (process.send === undefined ? undefined : process);
if (port !== undefined) {
  /** @param {string} message */
  const post = (message) => (parentPort === null ? process.send?.(message) : parentPort.postMessage(message));
  /** @type {GrpcTransport} */
  let transport;
  /** @param {RaftMessage} message */
  const answer = (message) => {
    const reply = { cluster: 'bench', from: memberId('far'), to: memberId('near'), term: 3 };
    if (message.kind === 'append') {
      transport.send({ ...reply, kind: 'append-accepted', match: message.prev.index + message.entries.length, round: message.round });
    } else if (message.kind === 'heartbeat') transport.send({ ...reply, kind: 'heartbeat-reply', round: message.round });
    else if (message.kind === 'snapshot') {
      transport.send({ ...reply, kind: 'snapshot-progress', snapshot: message.snapshot, offset: message.offset + message.data.length });
    }
  };
  /** @param {Command} message */
  const handle = async (message) => {
    if (message.kind === 'open') {
      const end = await openEnd('far', message.identities, { message: answer });
      transport = end.transport;
      transport.setPeers([{ id: 'near', address: message.peer, fingerprint: message.identities.near.fingerprint }]);
      post(end.address);
    } else {
      await transport.close();
      // If the transport leaks a handle, the benchmark hangs here.
      if (parentPort === null) process.disconnect?.();
      else parentPort.close();
    }
  };
  port.on('message', (/** @type {Command} */ message) => void handle(message));
}
