/** A server with hundreds of running BusyBox containers on btrfs and one bridge: the sections `running` and `running-1000` of run.mjs. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { root } from '../../tools/test/place.mjs';
import { inParallel, median, timed } from './bench-daemon.mjs';
import { processorAtRest, untilQuiet } from './rest.mjs';

/**
 * @import { Daemon } from './bench-daemon.mjs'
 * @typedef {object} Table
 * @property {(label: string, unit: string, rounds: number, measure: (daemon: Daemon) => Promise<number>, target?: string) => Promise<void>} compare
 * @property {(label: string, unit: string, values: readonly number[], target?: string) => void} record
 */

const RUNNING = 200;
const MANY = 1000;
const CLIENTS = 16;
/** Both daemons answer from a cache for 8 s after a scrape. */
const SCRAPE_PAUSE_MS = 8_500;
/** Long enough for each history file of 200 instances to be written once. */
const REST_MS = 120_000;

/** @param {readonly Daemon[]} daemons Ours first. @param {Table} table @param {boolean} withMany */
export async function fullServer(daemons, { compare, record }, withMany) {
  for (const daemon of daemons) await useBtrfs(daemon);
  // Ours goes last, beside the other daemon's containers, and is watched from its last launch on.
  const launches = [];
  for (const daemon of daemons.toReversed()) launches.unshift(await launch(daemon, 0));
  const pids = daemons.map(({ pid }) => pid);
  const early = await processorAtRest(pids.slice(0, 1), { settleMs: 0, measureMs: 30_000 });
  const percents = await processorAtRest(pids, { settleMs: 0, measureMs: REST_MS });
  const scraped = await scrapes(daemons);
  const memory = daemons.map(memoryMiB);
  const [seconds, mainMs] = [launches.map((one) => one.seconds), launches.map((one) => one.mainMs).slice(0, 1)];
  record(`launch of ${RUNNING} containers by ${CLIENTS} clients`, 's', seconds, '≤ 0.25x');
  record('CPU of the main thread for one of these launches', 'ms', mainMs);
  record(`${RUNNING} running: CPU in the first half minute`, '%', early);
  record(`${RUNNING} running: CPU at rest`, '%', percents, '≤ 0.5 %');
  record(`${RUNNING} running: Prometheus scrape`, 'ms', scraped, '≤ 0.33x');
  record(`${RUNNING} running: memory of the daemon and its helpers (PSS)`, 'MiB', memory, '≤ 180 MiB');
  await compare(`${RUNNING} running: client launches a container and runs a command`, 'ms', 9, firstCommand, '≤ 0.25x');

  const [ours, ...others] = daemons;
  for (const daemon of others) await daemon.clear();
  if (ours === undefined || !withMany) return;
  let last = launches[0];
  for (let from = RUNNING; from < MANY; from += RUNNING) last = await launch(ours, from);
  /** @param {string} what @param {number} [many] @param {number} [few] */
  const growth = (what, many = NaN, few = NaN) => record(`${MANY} running against ${RUNNING}: ${what}`, 'x', [many / few], '≤ 1.5x');
  const share = RUNNING / MANY;
  growth('time of one launch', last?.seconds, seconds[0]);
  growth('CPU of the main thread for one launch', last?.mainMs, mainMs[0]);
  const [rest = NaN] = await processorAtRest([ours.pid], { settleMs: 20_000, measureMs: 30_000 });
  growth('CPU at rest for one container', rest * share, percents[0]);
  growth('scrape for one container', ((await scrapes([ours]))[0] ?? NaN) * share, scraped[0]);
  growth('memory for one container', memoryMiB(ours) * share, memory[0]);
}

/** Gives a new daemon a bridge, a btrfs pool and the BusyBox image `tiny`. @param {Daemon} daemon */
export async function prepareLaunches(daemon) {
  await daemon.addPool();
  await daemon.addBridge();
  execFileSync(process.execPath, [join(root, 'tools/busybox-image.mjs'), daemon.dir]);
  await daemon.importImage(join(daemon.dir, 'image.tar.xz'), 'tiny');
  await useBtrfs(daemon);
}

/** Also unpacks the image there. @param {Daemon} daemon */
async function useBtrfs(daemon) {
  await daemon.incus(['storage', 'create', 'btrfs', 'btrfs', 'size=10GiB']);
  await daemon.incus(['profile', 'device', 'set', 'default', 'root', 'pool=btrfs']);
  await firstCommand(daemon);
}

/** Names differ between the daemons, because LXC names cgroups after the instance. @param {Daemon} daemon @param {number} from */
export async function launch(daemon, from, count = RUNNING) {
  await untilQuiet();
  const mainMs = () => Number(readFileSync(`/proc/${daemon.pid}/task/${daemon.pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6;
  const names = Array.from({ length: count }, (_, at) => `${daemon.name}${from + at}`);
  const before = mainMs();
  const ms = await timed(() => inParallel(names, CLIENTS, (name) => daemon.incus(['launch', 'tiny', name])));
  return { seconds: ms / 1000, mainMs: (mainMs() - before) / count };
}

/** @param {Daemon} daemon */
async function firstCommand(daemon) {
  const ms = await timed(async () => {
    await daemon.incus(['launch', 'tiny', daemon.name]);
    await daemon.incus(['exec', daemon.name, '--', 'true']);
  });
  await daemon.incus(['delete', '--force', daemon.name]);
  await untilQuiet();
  return ms;
}

/** @param {readonly Daemon[]} daemons @returns The median of each, in milliseconds. */
async function scrapes(daemons) {
  const times = daemons.map(() => /** @type {number[]} */ ([]));
  for (let round = 0; round < 5; round++) {
    if (round > 0) await pause(SCRAPE_PAUSE_MS);
    for (const [at, daemon] of daemons.entries()) times[at]?.push(await timed(() => daemon.call('GET', '/1.0/metrics')));
  }
  return times.map(median);
}

/** The daemon, and the host's processes that name its directory or descend from it: monitors, dnsmasq and other helpers. @param {Daemon} daemon */
function memoryMiB({ pid, dir }) {
  const host = readlinkSync('/proc/self/ns/pid');
  const processes = readdirSync('/proc').flatMap((id) => {
    try {
      if (!/^\d+$/.test(id) || readlinkSync(`/proc/${id}/ns/pid`) !== host) return [];
      /** @param {string} file */
      const read = (file) => readFileSync(`/proc/${id}/${file}`, 'utf8');
      const [parent, kiB] = [/^PPid:\s+(\d+)/m.exec(read('status')), /^Pss:\s+(\d+)/m.exec(read('smaps_rollup'))];
      return [{ id: Number(id), parent: Number(parent?.[1]), kiB: Number(kiB?.[1] ?? 0), isNamed: read('cmdline').includes(dir) }];
    } catch {
      // The process has ended, or is a thread of the kernel.
      return [];
    }
  });
  const own = new Set([pid, ...processes.filter(({ isNamed }) => isNamed).map(({ id }) => id)]);
  for (const id of own) for (const child of processes) if (child.parent === id) own.add(child.id);
  return processes.filter(({ id }) => own.has(id)).reduce((sum, { kiB }) => sum + kiB, 0) / 1024;
}
