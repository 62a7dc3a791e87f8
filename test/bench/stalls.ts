/**
 * Work in a healthy pool beside requests that wait for a frozen one. Needs root.
 * `npm run bench:stalls -- [ROUNDS]`; with a number of rounds it writes nothing.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { TestDaemon } from '../fixtures/daemon.js';
import { SLOW_ROOT, StallServer } from '../fixtures/stalls/stall-server.js';
import { freezingDisk } from '../fixtures/stalls/stalling-disks.js';
import { conditions, writeResult } from './results.js';

const ROUNDS = Number(process.argv[2] ?? 3);
const SAMPLES = 8;
const STUCK = 100;
/** Lets the daemon take the requests, or finish them. */
const SETTLE_MS = 1_000;

type Times = Record<'Launch' | 'Exec' | 'List', number[]>;

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
const noTimes = (): Times => ({ Launch: [], Exec: [], List: [] });

async function timed(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return performance.now() - beganMs;
}

async function measure(server: StallServer, times: Times): Promise<void> {
  await pause(SETTLE_MS);
  for (let sample = 0; sample < SAMPLES; sample++) {
    times.Launch.push(await timed(() => server.launch('healthy')));
    times.Exec.push(await timed(() => server.exec('healthy', 'true')));
    times.List.push(await timed(() => server.must('GET', '/1.0/instances?recursion=2')));
    await server.remove('healthy');
  }
}

const disk = freezingDisk();
const daemon = await TestDaemon.start({ name: 'bench-stalls' });
try {
  const server = new StallServer(daemon, disk);
  await server.launch('archive', { devices: SLOW_ROOT });
  await measure(server, noTimes());
  const [usual, beside] = [noTimes(), noTimes()];
  for (let round = 0; round < ROUNDS; round++) {
    await measure(server, usual);
    disk.stall();
    let ended = 0;
    const create = (at: number) => server.must('POST', '/1.0/storage-pools/slow/volumes/custom', { name: `v${round}-${at}` });
    const stuck = Array.from({ length: STUCK }, (_, at) => create(at).finally(() => ended++));
    await measure(server, beside);
    if (ended > 0) throw new Error(`${ended} requests were not stuck during the whole measurement`);
    disk.resume();
    await Promise.all(stuck);
  }
  const rows = (['Launch', 'Exec', 'List'] as const).map((name) => {
    const [before, after] = [median(usual[name]), median(beside[name])];
    return `| ${name} | ${before.toFixed(1)} ms | ${after.toFixed(1)} ms | ${(after / before).toFixed(2)} |`;
  });
  const text = `## A stalled pool

\`npm run bench:stalls\`, medians of ${ROUNDS * SAMPLES} requests to the API. ${conditions()} A BusyBox container is launched in a healthy
\`dir\` pool, while ${STUCK} requests wait to create volumes in a frozen one. The list includes the state of a container in that pool. The
target is a ratio of at most 1.5.

| Request | Usually | Beside ${STUCK} stuck requests | Ratio |
|---|---|---|---|
${rows.join('\n')}`;
  console.log(text);
  if (process.argv[2] === undefined) writeResult('stalls', text);
} finally {
  disk.resume();
  await daemon.dispose();
  await disk.dispose();
}
