/**
 * The streams between members, alone: two processes on this machine, mutual TLS, no disk and no Raft.
 * `node test/bench/packaged-node.mjs test/bench/transport.mjs [seconds per section]` after a build. With `--worker` the far end is a worker thread.
 */
import { fork } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { memberId } from '../../libs/cluster/dist/raft/types.js';
import { generateIdentity, openEnd } from './transport-end.mjs';

/**
 * @import { MessageBody } from '../../libs/cluster/dist/raft/messages.js'
 * @import { Command, Identities } from './transport-end.mjs'
 */

const [NEAR, FAR] = [memberId('near'), memberId('far')];
const numbers = process.argv.slice(2).filter((argument) => /^\d/.test(argument));
const SECONDS = Number(numbers[0] ?? 3);
const far = startFar(process.argv.includes('--worker'), { near: generateIdentity('near'), far: generateIdentity('far') });
const { transport, listener, address: peer } = await openEnd('near', far.identities);
const address = await far.tell({ kind: 'open', identities: far.identities, peer });
transport.setPeers([{ id: 'far', address, fingerprint: far.identities.far.fingerprint }]);
while (transport.peers()[0]?.connected !== true) await pause(5);

console.log(`handshake done; ${SECONDS} s per section`);
// Warms up the JIT compiler; this round is not reported.
await appends(undefined, 1, 200, 64);
await appends('appends of 1 entry x 200 B, 2048 under way', 1, 200, 2048);
await appends('appends of 1 entry x 200 B, 1 under way', 1, 200, 1);
await appends('appends of 1 entry x 200 B, 64 under way', 1, 200, 64);
await appends('appends of 64 entries x 200 B, 16 under way', 64, 200, 16);
await appends('appends of 1 entry x 256 KiB, 16 under way', 1, 256 * 1024, 16);
await proposals('forwarded proposals of 200 B, 1 under way', 1);
await proposals('forwarded proposals of 200 B, 64 under way', 64);
await snapshots();
const { queuedBytes, rttMs } = transport.peers()[0] ?? {};
console.log(JSON.stringify({ queuedBytes, rttMs, dropped: transport.dropped() }));
await transport.close();
await far.stop();

/**
 * The far end answers every append.
 * @param {string | undefined} name
 * @param {number} entries
 * @param {number} bytes
 * @param {number} window The number of appends in flight.
 */
async function appends(name, entries, bytes, window) {
  const command = new Uint8Array(bytes).fill(7);
  /** @type {Map<number, number>} */
  const sentAt = new Map();
  /** @type {number[]} */
  const latencies = [];
  let next = 1;
  let answered = 0;
  const send = () => {
    const first = next;
    next += entries;
    const list = Array.from({ length: entries }, (_, place) => ({
      term: 3,
      index: first + place,
      payload: /** @type {const} */ ({ kind: 'command', command }),
    }));
    sentAt.set(next - 1, performance.now());
    say({ kind: 'append', prev: { term: 3, index: first - 1 }, entries: list, commit: 0, round: 1 });
  };
  const until = performance.now() + SECONDS * 1000;
  /** @type {(value?: unknown) => void} */
  let finish;
  const finished = new Promise((resolve) => (finish = resolve));
  listener.message = (message) => {
    if (message.kind !== 'append-accepted') return;
    latencies.push(performance.now() - (sentAt.get(message.match) ?? NaN));
    sentAt.delete(message.match);
    answered++;
    if (performance.now() < until) send();
    else if (sentAt.size === 0) finish();
  };
  const started = process.cpuUsage();
  const begun = performance.now();
  for (let count = 0; count < window; count++) send();
  await finished;
  report(name, answered * entries, entries * answered * bytes, begun, started, latencies);
}

/** @param {string} name @param {number} window */
async function proposals(name, window) {
  const command = new Uint8Array(200).fill(7);
  /** @type {number[]} */
  const latencies = [];
  const begun = performance.now();
  const started = process.cpuUsage();
  const until = begun + SECONDS * 1000;
  const one = async () => {
    while (performance.now() < until) {
      const at = performance.now();
      const fate = await transport.propose(FAR, command, 1000);
      if (fate !== 'accepted') throw new Error(fate);
      latencies.push(performance.now() - at);
    }
  };
  await Promise.all(Array.from({ length: window }, one));
  report(name, latencies.length, latencies.length * 200, begun, started, latencies);
}

/** As fast as the far end acknowledges, 16 parts of 256 KiB at a time, while heartbeats go out every 10 ms. */
async function snapshots() {
  const data = new Uint8Array(256 * 1024).fill(7);
  const snapshot = { term: 3, index: 9, membership: { voters: [NEAR], learners: [] }, bytes: 2 ** 40, digest: 'x' };
  /** @type {number[]} */
  const beats = [];
  /** @type {Map<number, number>} */
  const sentAt = new Map();
  let offset = 0;
  let acknowledged = 0;
  let round = 0;
  const part = () => {
    say({ kind: 'snapshot', snapshot, offset, data });
    offset += data.length;
  };
  const begun = performance.now();
  const started = process.cpuUsage();
  const until = begun + SECONDS * 1000;
  listener.message = (message) => {
    if (message.kind === 'heartbeat-reply') beats.push(performance.now() - (sentAt.get(message.round) ?? NaN));
    if (message.kind !== 'snapshot-progress') return;
    acknowledged += data.length;
    if (performance.now() < until) part();
  };
  const timer = setInterval(() => {
    sentAt.set(++round, performance.now());
    say({ kind: 'heartbeat', match: 0, commit: 0, round });
  }, 10);
  for (let count = 0; count < 16; count++) part();
  while (performance.now() < until || acknowledged < offset) await pause(5);
  clearInterval(timer);
  report('snapshot parts of 256 KiB; latency of heartbeats beside them', acknowledged / data.length, acknowledged, begun, started, beats);
}

/** @param {MessageBody} body */
function say(body) {
  transport.send({ cluster: 'bench', from: NEAR, to: FAR, term: 3, ...body });
}

/**
 * @param {string | undefined} name
 * @param {number} count
 * @param {number} bytes
 * @param {number} begun
 * @param {NodeJS.CpuUsage} started
 * @param {number[]} latencies
 */
function report(name, count, bytes, begun, started, latencies) {
  if (name === undefined) return;
  const seconds = (performance.now() - begun) / 1000;
  const { user, system } = process.cpuUsage(started);
  latencies.sort((a, b) => a - b);
  /** @param {number} share */
  const at = (share) => latencies[Math.floor((latencies.length - 1) * share)]?.toFixed(2);
  console.log(
    `${name}: ${Math.round(count / seconds)}/s, ${(bytes / seconds / 2 ** 20).toFixed(1)} MiB/s, ` +
      `p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, ${Math.round((user + system) / 10_000 / seconds)} % of a core here`,
  );
}

/** @param {boolean} inWorker @param {Identities} identities */
function startFar(inWorker, identities) {
  const path = fileURLToPath(new URL('./transport-end.mjs', import.meta.url));
  const end = inWorker ? new Worker(path) : fork(path);
  /** @param {Command} message */
  const post = (message) => (end instanceof Worker ? end.postMessage(message) : end.send(message));
  return {
    identities,
    /** @param {Command} message @returns {Promise<string>} */
    tell: (message) => new Promise((resolve) => (end.once('message', resolve), post(message))),
    stop: async () => {
      const gone = new Promise((resolve) => end.once('exit', resolve));
      post({ kind: 'close' });
      await gone;
    },
  };
}
