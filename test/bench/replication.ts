/**
 * `npm run bench:replication [-- moves|failovers]`: how long a container is away for a move and after the loss of its server. Two servers
 * and a witness share this machine. The guest writes the host's uptime ten times a second, so the gaps in its file are the measurement.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { uptime } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Loss, otherThan, ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { conditions } from './results.js';

const [THRESHOLD_S, INTERVAL_S] = [20, 10];
const DIRECTORIES = 64;
const FILES_EACH = 64;
const FILE_BYTES = 256 * 1024;
/** The init of busybox sleeps for two seconds when it shuts down. */
const QUICK_INIT = '#!/bin/sh\ntrap exit PWR\n/bin/count &\nwait';

const [only] = process.argv.slice(2);
const pair = await ReplicatedPair.start();
try {
  console.log(conditions());
  pair.createPool('dir', 'dir');
  pair.createPool('btrfs', 'btrfs', 'size=3GiB');
  if (only !== 'failovers') for (const pool of ['dir', 'btrfs']) await measureMoves(pool);
  if (only !== 'moves') await measureFailovers();
} finally {
  await pair.dispose();
}

/** The last line before the first gap after a time, and the next line, in seconds of uptime. */
async function gapIn(name: string, pool: string, on: Server, fromS: number): Promise<readonly [number, number]> {
  const doneS = uptime();
  const read = (): number[] =>
    readFileSync(pair.poolPath(on, pool, 'containers', name, 'rootfs/root/count'), 'utf8')
      .trim()
      .split('\n')
      .map(Number);
  while ((read().at(-1) ?? 0) < doneS) await pause(50);
  const times = read();
  const gaps = times.slice(1).map((time, index) => [times[index] ?? 0, time] as const);
  return gaps.filter(([, end]) => end > fromS).reduce((longest, gap) => (gap[1] - gap[0] > longest[1] - longest[0] ? gap : longest));
}

async function measureMoves(pool: string): Promise<void> {
  const name = `move-${pool}`;
  pair.launchCounter(name, pool);
  pair.sh(name, `rm /sbin/init; echo '${QUICK_INIT}' >/sbin/init; chmod +x /sbin/init`);
  pair.ok('restart', '--force', name);
  for (let directory = 0; directory < DIRECTORIES; directory++) {
    const path = pair.poolPath('m1', pool, 'containers', name, `rootfs/root/${directory}`);
    mkdirSync(path);
    for (let file = 0; file < FILES_EACH; file++) writeFileSync(join(path, `${file}`), randomBytes(FILE_BYTES));
  }
  const move = async (title: string, to: Server, ...flags: string[]): Promise<void> => {
    pair.sh(name, 'head -c 1000000 /dev/urandom >/root/changed');
    const begunS = uptime();
    pair.member('m1').ok(['move', name, '--target', to, '--stateless', ...flags], { client: 'ours', timeoutMs: 600_000 });
    const [tookS, [from, until]] = [uptime() - begunS, await gapIn(name, pool, to, begunS)];
    console.log(`${pool}, 1 GiB, ${title}: away ${(until - from).toFixed(2)} s of ${tookS.toFixed(1)} s`);
  };
  await move('--refresh without a copy', 'm2', '--refresh');
  pair.ok('config', 'set', name, 'replication.members=m1,m2', 'replication.interval=1h');
  await pair.untilCurrent(name);
  for (const to of ['m1', 'm2'] as const) await move('to a copy', to);
  pair.ok('delete', '--force', name);
}

async function measureFailovers(): Promise<void> {
  pair.launchCounter('web', 'dir');
  pair.ok('config', 'set', 'web', 'replication.members=m2', `replication.interval=${INTERVAL_S}s`);
  await pair.enableHealing(THRESHOLD_S);
  for (const loss of ['power loss', 'cut link'] satisfies Loss[]) {
    await pair.untilCurrent('web');
    await pause(Math.random() * INTERVAL_S * 1000);
    const [lost, lostS] = [pair.status('web').location as Server, uptime()];
    await pair.lose(lost, loss);
    await pair.untilRunsOn(otherThan(lost), 'web');
    const [copiedS, againS] = await gapIn('web', 'dir', otherThan(lost), lostS);
    const reported = pair.status('web').last_failover?.lost_seconds;
    console.log(
      `${loss}: runs again after ${(againS - lostS).toFixed(1)} s, from a copy of ${(lostS - copiedS).toFixed(1)} s before; reported at most ${reported} s`,
    );
    await pair.bringBack();
    pair.ok('cluster', 'restore', lost, '--force');
  }
}
