/**
 * Three members on slow disks that stall, with healing on and a replicated container. Needs root, LXC, bindfs and strace.
 * `npm run bench:slow-syncs -- [--seconds 600] [--burners CORES] [--pause-ms 500]`; with an option it only prints.
 * It exits with 1 if a request fails or a guest is fenced.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { chmodSync, constants, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { availableParallelism, loadavg } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual, parseArgs } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { enableHealing, formCluster, type StallingMember, threeMembers } from '../fixtures/stalling-cluster.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';
import { SlowDisk } from './slow-disk.js';

const FLUSH_MS = 30;
const STALL_MS = 2_000;
const THRESHOLD_S = 20;
const GUEST = `slow-syncs-${process.pid}`;

const { values: flags } = parseArgs({
  options: { seconds: { type: 'string' }, burners: { type: 'string' }, 'pause-ms': { type: 'string' }, 'no-write': { type: 'boolean' } },
});
const seconds = countOf('seconds', 600);
const burnerCount = countOf('burners', availableParallelism());
const pauseMs = countOf('pause-ms', 500);
const isRecorded = Object.keys(flags).length === 0;
const conditions = isRecorded ? await conditionsWhenQuiet() : `${availableParallelism()} cores, Node ${process.version}.`;

const folder = mkdtempSync('/tmp/incus-bench-slow-syncs-');
chmodSync(folder, 0o711);
const members = threeMembers(folder, []);
const [first, owner] = members;
const servers = members.map((member) => ({ member, disk: new SlowDisk(`${member.dir}-disk`) }));
const burners: ChildProcess[] = [];
const results = new Map<string, { readonly times: number[]; failed: number }>();
let stalls = 0;
let endMs = Infinity;
const goesOn = (): boolean => performance.now() < endMs;
// A disk must not stay frozen.
process.once('SIGINT', () => void (endMs = 0));

try {
  await prepare();
  await measure();
} finally {
  for (const burner of burners) burner.kill();
  for (const { member, disk } of servers) {
    disk.resume();
    await member.dispose([GUEST]);
    disk.dispose();
  }
  rmSync(folder, { recursive: true });
}

function countOf(option: 'seconds' | 'burners' | 'pause-ms', usual: number): number {
  const value = Number(flags[option] ?? usual);
  if (!Number.isInteger(value) || value < 0) throw new Error(`--${option} needs a whole number`);
  return value;
}

async function prepare(): Promise<void> {
  for (const { member, disk } of servers) {
    await disk.start(FLUSH_MS);
    await member.mount(disk.image, { hasLeaseInMemory: true });
  }
  await formCluster(members);
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), folder]);
  first.daemon.ok(['image', 'import', join(folder, 'image.tar.xz'), '--alias', 'busybox']);
  await enableHealing(members, THRESHOLD_S);
  const config = { 'replication.members': 'm3', 'replication.interval': '10s' };
  await first.ask('POST', `/1.0/instances?target=${owner.name}`, {
    name: GUEST,
    source: { type: 'image', alias: 'busybox' },
    config,
    start: true,
  });
  const hasCopy = async (): Promise<boolean> =>
    (await first.api.get<InstanceReplication>(`/1.0/x-replication/${GUEST}`)).copies.some(({ status }) => status === 'current');
  await until(hasCopy, 60_000, 'a replica', SLOW_POLL_MS);
  await until(() => existsSync(join(owner.dir, 'run', GUEST, 'leased')), 10_000, 'the lease to cover the guest');
}

async function measure(): Promise<void> {
  const syncMs = await syncedWriteMs();
  const init = owner.initOf(GUEST);
  for (let count = 0; count < burnerCount; count++) burners.push(spawn('sh', ['-c', 'while :; do :; done']));
  endMs = Math.min(endMs, performance.now() + seconds * 1000);
  await Promise.all(servers.flatMap(({ member, disk }) => [sendRequests(member), stallAtRandom(member, disk)]));
  const isFenced = init === undefined || !isDeepStrictEqual(owner.initOf(GUEST), init);
  const rows = [...results].map(
    ([kind, { times, failed }]) => `| ${kind} | ${times.length} | ${failed} | ${quantile(times, 0.5)} ms | ${quantile(times, 1)} ms |`,
  );
  const text = `## Slow disks in a cluster

\`npm run bench:slow-syncs\`, ${seconds} s with ${burnerCount} CPU burners. ${conditions} The load average of the last five minutes was ${loadavg()[1]?.toFixed(1)}.
Each of three members has a disk whose flush takes ${FLUSH_MS} ms; a synced write took ${syncMs} ms. The disks stalled ${stalls} times for 2 s, independently of each other.
\`cluster.healing_threshold\` is ${THRESHOLD_S}, and a container is replicated every 10 s. Each member has one client, which pauses ${pauseMs} ms after each request.

| Request | Sent | Failed | Median | Slowest |
|---|---|---|---|---|
${rows.join('\n')}

The container was ${isFenced ? '' : 'not '}fenced. The target is no failed request and no fenced guest.`;
  console.log(text);
  if (isRecorded && endMs > 0) writeResult('slow-syncs', text);
  if (isFenced || [...results.values()].some(({ failed }) => failed > 0)) process.exitCode = 1;
  await first.ask('PUT', `/1.0/instances/${GUEST}/state`, { action: 'stop', force: true });
}

function quantile(values: readonly number[], share: number): number {
  return Math.round(values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) * share)] ?? 0);
}

async function syncedWriteMs(): Promise<number> {
  const times: number[] = [];
  while (times.length < 11) {
    const beganMs = performance.now();
    await writeFile(join(first.dir, 'measured'), 'x', { flag: constants.O_WRONLY | constants.O_CREAT | constants.O_DSYNC });
    times.push(performance.now() - beganMs);
  }
  return quantile(times, 0.5);
}

/** A frozen file system holds every write, and a hung device only those that reach it. They take turns. */
async function stallAtRandom(member: StallingMember, disk: SlowDisk): Promise<void> {
  for (let round = 0; ; round++) {
    await pause(randomInt(5_000, 25_000));
    if (!goesOn()) return;
    if (round % 2 === 0) disk.stall();
    else await member.freeze();
    await pause(STALL_MS);
    disk.resume();
    await member.thaw();
    stalls++;
  }
}

async function sendRequests(member: StallingMember): Promise<void> {
  for (let round = 0; goesOn(); round++) {
    const name = `${member.name}-${round}`;
    await timed('list instances', () => requireRunning(member));
    await timed('change a profile', () =>
      member.ask('PATCH', '/1.0/profiles/default', { config: { [`user.${member.name}`]: `${round}` } }),
    );
    await timed('create an instance', () => member.ask('POST', '/1.0/instances', { name, source: { type: 'none' } }));
    await timed('exec', () => member.ask('POST', `/1.0/instances/${GUEST}/exec`, { command: ['touch', `/root/${member.name}`] }));
    await timed('delete an instance', () => member.ask('DELETE', `/1.0/instances/${name}`));
  }
}

async function requireRunning(member: StallingMember): Promise<void> {
  const guest = (await member.api.get<Instance[]>('/1.0/instances?recursion=1')).find(({ name }) => name === GUEST);
  if (guest?.status !== 'Running') throw new Error(`the guest is listed as ${guest?.status}`);
}

async function timed(kind: string, request: () => Promise<void>): Promise<void> {
  const result = results.get(kind) ?? { times: [], failed: 0 };
  results.set(kind, result);
  const beganMs = performance.now();
  try {
    await request();
  } catch (error) {
    result.failed++;
    console.error(`${new Date().toISOString()} ${kind}: ${messageOf(error)}`);
  }
  result.times.push(performance.now() - beganMs);
  await pause(pauseMs);
}
