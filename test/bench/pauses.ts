/** `npm run bench:pauses`: how long a snapshot on `dir` freezes a container, beside a copy that freezes it throughout. */
import { execFileSync, spawn } from 'node:child_process';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { TestDaemon } from '../fixtures/daemon.js';
import { until } from '../fixtures/until.js';
import { conditions, writeResult } from './results.js';

const DIRECTORIES = 1000;
const FILES_EACH = 100;
const ROUNDS = 3;
const WRITER = 'while :; do for file in /data/*/0; do echo change >> $file; done; sleep 0.1; done';

const median = (times: readonly number[]): number => times.toSorted((a, b) => a - b)[times.length >> 1] ?? Number.NaN;

function fill(root: string): void {
  const content = Buffer.alloc(4096, 'x');
  for (let number = 0; number < DIRECTORIES; number++) {
    const directory = join(root, 'data', String(number));
    mkdirSync(directory, { recursive: true });
    for (let file = 0; file < FILES_EACH; file++) writeFileSync(join(directory, String(file)), content);
    chmodSync(join(directory, '0'), 0o666);
  }
}

const daemon = await TestDaemon.start({ name: 'bench-pauses' });
const ok = (...args: string[]): string => daemon.ok(args, { client: 'ours' });
const client = (...args: string[]) => spawn('bin/incus', args, { env: { ...process.env, INCUS_DIR: daemon.dir } });
const monitor = client('monitor', '--type=lifecycle', '--format=json');
const times = new Map<string, number>();
createInterface({ input: monitor.stdout }).on('line', (line) => {
  if (line === '') return;
  const { timestamp, metadata } = JSON.parse(line) as { timestamp: string; metadata: { action: string } };
  times.set(metadata.action, Date.parse(timestamp));
});

async function pauseOf(...args: string[]): Promise<number> {
  times.clear();
  if ((await daemon.incusInBackground(args)) !== 0) throw new Error(`incus ${args.join(' ')} has failed`);
  await until(() => times.has('instance-resumed'), 10_000, 'the end of the pause');
  return Number(times.get('instance-resumed')) - Number(times.get('instance-paused'));
}

try {
  ok('storage', 'create', 'pool', 'dir');
  execFileSync(process.execPath, ['tools/busybox-image.mjs', daemon.dir]);
  ok('image', 'import', join(daemon.dir, 'image.tar.xz'), '--alias', 'box');
  ok('launch', 'box', 'guest', '--storage', 'pool');
  fill(join(daemon.dir, 'storage-pools/pool/containers/guest/rootfs'));
  const writer = client('exec', 'guest', '--', 'sh', '-ec', WRITER);
  const snapshots: number[] = [];
  const copies: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    snapshots.push(await pauseOf('snapshot', 'create', 'guest'));
    copies.push(await pauseOf('copy', 'guest', `copy${round}`, '--instance-only'));
  }
  if (writer.exitCode !== null) throw new Error('The writer has ended');
  const text = `## Pauses on dir

\`npm run bench:pauses\`, ${ROUNDS} rounds. ${conditions()} A container has 100,000 files of 4 KiB in 1,000 directories, and keeps appending to one file in each.
The pause is the time between the events \`instance-paused\` and \`instance-resumed\`.

| Command | Frozen for | Median | Worst |
|---|---|---|---|
| \`incus snapshot create\` | what has changed | ${median(snapshots)} ms | ${Math.max(...snapshots)} ms |
| \`incus copy\` | the whole copy | ${median(copies)} ms | ${Math.max(...copies)} ms |

The ratio is ${(median(snapshots) / median(copies)).toFixed(3)}. The target is 0.1.`;
  console.log(text);
  writeResult('pauses', text);
} finally {
  monitor.kill();
  await daemon.dispose();
}
