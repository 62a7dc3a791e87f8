/**
 * `npm run bench:floating [-- RUNS]`: how long a floating address does not answer after its holder has lost power. Two servers and a
 * witness share this machine. The target runs on the other server, and the client on the witness's host asks every 50 ms.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { FloatingPair } from '../fixtures/floating-pair.js';
import { MeshPair } from '../fixtures/mesh-pair.js';
import { otherThan } from '../fixtures/replicated-pair.js';
import { conditions } from './results.js';

const ADDRESS = '10.0.0.100';

/** Prints the first gap of more than a second between two accepted connections, in milliseconds. */
const CLIENT = `let lastMs;
setInterval(() => {
  const socket = require('net').connect({ host: '${ADDRESS}', port: 80, timeout: 500 }, () => {
    const nowMs = performance.now();
    if (lastMs === undefined) console.log('ready');
    if (nowMs - lastMs > 1000) process.exit(console.log(nowMs - lastMs));
    lastMs = nowMs;
    socket.destroy();
  });
  socket.on('timeout', () => socket.destroy()).on('error', () => {});
}, 50);`;

const runs = Number(process.argv[2] ?? 4);
const mesh = await MeshPair.start('ipv4.address=10.77.0.1/24', 'ipv6.address=none', 'raw.dnsmasq=no-resolv');
const [{ pair }, lan] = [mesh, new FloatingPair(mesh)];
try {
  console.log(conditions());
  for (const server of ['m1', 'm2'] as const) await mesh.launch(`on-${server}`, server);
  pair.ok('network', 'forward', 'create', 'net0', ADDRESS, `target_address=${mesh.addressOf('on-m1')}`);
  for (let run = 0; run < runs; run++) await measure();
} finally {
  await mesh.dispose();
}

async function measure(): Promise<void> {
  const lost = await lan.holderOf(ADDRESS);
  const target = `on-${otherThan(lost)}`;
  await mesh.untilWorks(target, 'ip route | grep default');
  lan.serve(target);
  pair.ok('network', 'forward', 'set', 'net0', ADDRESS, `target_address=${mesh.addressOf(target)}`);
  const role = pair.ok('cluster', 'show', lost).includes('database-leader') ? 'the leader' : 'a follower';
  const [program = '', ...args] = pair.lan.on(2);
  const client = spawn(program, [...args, process.execPath, '-e', CLIENT], { stdio: ['ignore', 'pipe', 'inherit'] });
  const nextLine = async (): Promise<string> => String(await once(client.stdout, 'data', { signal: AbortSignal.timeout(60_000) }));
  try {
    await nextLine();
    const [gap] = await Promise.all([nextLine(), lan.cutPower(lost)]);
    console.log(`power loss of ${lost}, ${role}: answered again after ${(Number(gap) / 1000).toFixed(2)} s`);
  } finally {
    client.kill();
  }
  await lan.restorePower(lost);
}
