/**
 * `npm run bench:memory [-- RUNS]`: how long a container with 200 MB pauses when it keeps its memory, beside the time that CRIU itself
 * takes for the same dump and restore. The pause is the longest silence that a websocket client on the LAN sees.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CRIU } from '../../tools/criu.mjs';
import { WatchedCluster } from '../fixtures/journeys/watched-cluster.js';
import { Client, publishImages } from '../fixtures/memory/memory-stack.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';
import { median } from './bench-daemon.mjs';
import { conditions, writeResult } from './results.js';

const [ADDRESS, GUEST_ADDRESS] = ['10.0.0.100', '10.177.0.9'];
const runs = Number(process.argv[2] ?? 7);
const work = mkdtempSync(join(tmpdir(), 'incus-bench-memory-'));
const stamps = join(work, 'stamps');

/** CRIU runs its last script first. The daemon's own waits fall between `hold` and `go`, and do not count as CRIU's time. */
function writeTimedCriu(): string {
  const write = (name: string, text: string): void => writeFileSync(join(work, name), `#!/bin/bash\n${text}\n`, { mode: 0o755 });
  const stamp = (word: string): string => `echo ${word} $EPOCHREALTIME >>${stamps}`;
  write('hold', stamp('hold'));
  write('go', `case $CRTOOLS_SCRIPT_ACTION in post-dump | post-resume) ;; *) ${stamp('go')} ;; esac`);
  write('criu', `${stamp('go')}\nexec ${CRIU} "$1" --action-script ${work}/go "\${@:2}" --action-script ${work}/hold`);
  return join(work, 'criu');
}

function criuMs(): number {
  const lines = readFileSync(stamps, 'utf8').trim().split('\n');
  const signed = lines.map((line) => Number(line.split(' ')[1]) * (line.startsWith('go') ? -1000 : 1000));
  return signed.reduce((sum, ms) => sum + ms);
}

const registry = await OciRegistry.start();
publishImages(registry);
const cluster = await WatchedCluster.start(0, registry, { INCUS_CRIU: writeTimedCriu() });
const admin = cluster.shellOn('m1');
const rows: string[] = [];
try {
  admin.ok(`incus remote add test ${registry.url} --protocol=oci
    incus network create mesh0 --type=mesh ipv4.address=10.177.0.1/24 ipv4.nat=true ipv6.address=none
    incus network forward create mesh0 ${ADDRESS} target_address=${GUEST_ADDRESS}`);
  cluster.pair.createPool('btrfs', 'btrfs', 'size=3GiB');
  for (const pool of ['default', 'btrfs']) await measurePool(pool);
} finally {
  await cluster.dispose();
  await registry.stop();
  rmSync(work, { recursive: true });
}
writeResult(
  'memory',
  `## Containers with their memory

Written by \`npm run bench:memory\`: medians of ${runs} runs with a Node server that holds 200 MB. The pause is the silence that a websocket client sees.
CRIU's time is that of the same dump and restore, without its waits for the daemon. A stop also waits until its state is on the disk. The members share one disk. ${conditions()}

| What | Pause | CRIU alone | Ratio | Target |
|---|---|---|---|---|
${rows.join('\n')}
`,
);

async function measurePool(pool: string): Promise<void> {
  const driver = pool === 'default' ? 'dir' : pool;
  const move = (): string[] => [`move app --target ${otherThan(cluster.serverOf('app'))}`];
  await withGuest(pool, '', async (client) => {
    await measure(`move, ${driver}`, client, move, '≤ 2x');
    await measure(`stop and start, ${driver}`, client, () => ['stop app --stateful', 'start app']);
  });
  await withGuest(pool, '-c environment.REWRITE_MS=50', (client) => measure(`move while every page changes, ${driver}`, client, move));
}

async function withGuest(pool: string, options: string, work: (client: Client) => Promise<void>): Promise<void> {
  const keys = `-c migration.stateful=true -c environment.MB=200 -c environment.TICK_MS=10 ${options}`;
  admin.ok(`incus launch test:echo app --target m1 -s ${pool} -n mesh0 -d eth0,ipv4.address=${GUEST_ADDRESS} ${keys}`);
  await until(() => cluster.fetch(`http://${ADDRESS}:7000`) !== '', 60_000, 'the server', 500);
  const client = Client.websocket(cluster.onLan.split(' '), `ws://${ADDRESS}:7000`);
  try {
    await work(client);
  } finally {
    client.stop();
  }
  admin.ok('incus delete --force app');
}

/** The first run includes the trials of CRIU, and does not count. */
async function measure(label: string, client: Client, commands: () => string[], target = ''): Promise<void> {
  const [pauses, own]: [number[], number[]] = [[], []];
  for (let run = 0; run <= runs; run++) {
    await client.next();
    rmSync(stamps, { force: true });
    const first = client.timesMs.length - 1;
    for (const line of commands())
      if ((await cluster.pair.member('m1').incusInBackground(line.split(' '))) !== 0) throw new Error(`incus ${line} has failed`);
    await client.next();
    const times = client.timesMs.slice(first);
    if (run === 0) continue;
    pauses.push(Math.max(...times.slice(1).map((ms, index) => ms - (times[index] ?? ms))));
    own.push(criuMs());
  }
  const [pause, criu] = [median(pauses), median(own)];
  rows.push(`| ${label} | ${pause.toFixed(0)} ms | ${criu.toFixed(0)} ms | ${(pause / criu).toFixed(2)}x | ${target} |`);
  console.log(rows.at(-1));
}
