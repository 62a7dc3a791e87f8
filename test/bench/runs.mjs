/**
 * `npm run bench:runs [-- COUNT]`: the time to the first output of `incus run`, beside a launch and an exec of stock Incus 7.0.2, and what
 * COUNT runs leave behind. The target is for 5000.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { stockClient70, stockDaemon70 } from '../../tools/debian.mjs';
import { cache, root } from '../../tools/test/place.mjs';
import { Daemon, inParallel, median } from './bench-daemon.mjs';
import { prepareLaunches } from './full-server.mjs';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';

/**
 * @import { InstanceState } from '@incus/api/instances/instance-state.js'
 * @typedef {keyof typeof BETWEEN_MS} Image
 */

const CLIENTS = 4;
const ROUNDS = 9;
/** For the work that follows a deletion, and for the next instance that is kept ready. */
const BETWEEN_MS = { tiny: 1_000, full: 2_500 };
/** The daemon collects its garbage after a whole idle period of 10 s (decision 78). */
const SETTLE_MS = 30_000;
const POLL_MS = 10;
const ECHO = ['--', 'echo', 'out'];

const count = Number(process.argv.slice(2).find((word) => word !== '--no-write') ?? 5000);
if (!Number.isInteger(count) || count < 10) throw new Error('COUNT must be a number of at least 10');
const stockDaemon = stockDaemon70(cache);
const stockClient = stockClient70(cache);
if (stockDaemon === undefined || stockClient === undefined) throw new Error('Run: node tools/test/prepare.mjs "stock daemon 7.0"');

const imageScript = join(root, 'test/fixtures/images/debian.mjs');
const debianImage = JSON.parse(execFileSync(process.execPath, [imageScript, '--compression', 'gz'], { encoding: 'utf8' })).metadataPath;
const conditions = await conditionsWhenQuiet();
const lines = ['| Figure | Result | Beside | Ratio | Target |', '|---|--:|--:|--:|--:|'];
console.log([conditions, ...lines].join('\n'));
const stock = await using(new Daemon('stock', stockDaemon, stockClient, '', '10.119.8'), async (daemon) => {
  await daemon.importImage(debianImage, 'full');
  return { tiny: await stockTimes(daemon, 'tiny'), full: await stockTimes(daemon, 'full') };
});
await using(new Daemon('ours', join(root, 'bin/incusd'), join(root, 'bin/incus'), '', '10.119.0'), async (ours) => {
  const tenth = Math.round(count / 10);
  const early = await afterRuns(ours, tenth);
  const late = await afterRuns(ours, count - tenth);
  const against = `after ${count} runs of BusyBox, beside ${tenth}`;
  print(`Memory at rest ${against}`, 'MiB', late.memory, early.memory, 1.1);
  print(`Descriptors ${against}`, 'open', late.descriptors, early.descriptors, 1.1);
  print(`Time for a run ${against}`, 'ms', late.ms, early.ms, 1.1);
  if (late.left.length > 0) throw new Error(`The runs left ${late.left.length} things behind: ${late.left.slice(0, 10).join(', ')}`);

  await compareFirstOutput(ours, 'BusyBox', 'tiny');
  await ours.importImage(debianImage, 'full');
  await compareFirstOutput(ours, 'Debian', 'full');
});
writeResult(
  'runs',
  `## Runs

\`npm run bench:runs -- ${count}\`, beside stock Incus 7.0.2, medians of ${ROUNDS} rounds. ${conditions} On btrfs and a bridge.
The times end at the command's first output, and are taken after the ${count} runs. Stock's \`launch\` and \`exec\` wait for neither the boot nor an address.

${lines.join('\n')}

The runs left no row, file, cgroup, mount, process, lease or interface.`,
);

/**
 * @template T
 * @param {Daemon} daemon @param {(daemon: Daemon) => Promise<T>} measure
 */
async function using(daemon, measure) {
  await daemon.start();
  try {
    await prepareLaunches(daemon);
    return await measure(daemon);
  } finally {
    await daemon.dispose();
  }
}

/** @param {Daemon} daemon @param {string[]} args */
async function firstOutput(daemon, args, beganMs = performance.now()) {
  let ms = NaN;
  const running = daemon.incus(args);
  running.child.stdout?.once('data', () => (ms = performance.now() - beganMs));
  await running;
  return ms;
}

/** @param {Image} image @param {() => Promise<number>} measure */
async function medianOf(image, measure) {
  const times = [];
  for (let round = 0; round < ROUNDS; round++) {
    await pause(BETWEEN_MS[image]);
    times.push(await measure());
  }
  return median(times);
}

/** @param {Daemon} daemon @param {Image} image */
async function stockTimes(daemon, image) {
  /** @param {boolean} waits */
  const measure = async (waits) => {
    const beganMs = performance.now();
    await daemon.incus(['launch', image, 'job']);
    if (waits) await untilAddress(daemon, 'job');
    const ms = await firstOutput(daemon, ['exec', 'job', ...ECHO], beganMs);
    await daemon.incus(['delete', '--force', 'job']);
    return ms;
  };
  return { atOnce: await medianOf(image, () => measure(false)), withAddress: await medianOf(image, () => measure(true)) };
}

/** Stock's `incus wait` polls in whole seconds. @param {Daemon} daemon @param {string} name */
async function untilAddress(daemon, name) {
  for (const signal = AbortSignal.timeout(60_000); ; await pause(POLL_MS, undefined, { signal })) {
    /** @type {{ metadata: InstanceState }} */
    const { metadata } = await daemon.call('GET', `/1.0/instances/${name}/state`);
    if (metadata.network?.['eth0']?.addresses.some(({ family }) => family === 'inet')) return;
  }
}

/** @param {Daemon} ours @param {string} label @param {Image} image */
async function compareFirstOutput(ours, label, image) {
  const { atOnce, withAddress } = stock[image];
  const ms = await runMs(ours, image);
  print(`${label}: \`run\`, beside stock's launch and exec`, 'ms', ms, atOnce);
  print(`${label}: \`run\`, beside stock's launch, wait for an address and exec`, 'ms', ms, withAddress);
  print(`${label}: \`run --no-wait\`, beside stock's launch and exec`, 'ms', await runMs(ours, image, '--no-wait'), atOnce);
  await ours.incus(['project', 'set', 'default', 'run.ready', `${image}=2`]);
  print(`${label}: \`run\` with two kept ready, beside stock's launch and exec`, 'ms', await runMs(ours, image), atOnce, 0.1);
  await ours.incus(['project', 'unset', 'default', 'run.ready']);
  while ((await ours.incus(['list', '-f', 'csv'])).stdout !== '') await pause(POLL_MS);
}

/** @param {Daemon} daemon @param {Image} image @param {string[]} flags */
function runMs(daemon, image, ...flags) {
  return medianOf(image, () => firstOutput(daemon, ['run', image, ...flags, ...ECHO]));
}

/** @param {Daemon} daemon @param {number} runs */
async function afterRuns(daemon, runs) {
  await inParallel(Array.from({ length: runs }), CLIENTS, () => daemon.incus(['run', 'tiny', ...ECHO]));
  const ms = await runMs(daemon, 'tiny');
  await pause(SETTLE_MS);
  return { ms, memory: daemon.rssMiB(), descriptors: readdirSync(`/proc/${daemon.pid}/fd`).length, left: await leftBehind(daemon) };
}

/** Rows, files, cgroups, mounts, processes and leases that have the name of a run, and ports of the bridge. @param {Daemon} daemon */
async function leftBehind(daemon) {
  /** @param {string} program @param {string[]} args */
  const output = (program, ...args) => execFileSync(program, args, { encoding: 'utf8', maxBuffer: 1 << 28 });
  const texts = [
    (await daemon.incus(['list', '-f', 'csv'])).stdout,
    (await daemon.incus(['storage', 'volume', 'list', 'btrfs', '-f', 'csv'])).stdout,
    output('find', daemon.dir, '/sys/fs/cgroup', '-ignore_readdir_race', '-name', '*run-*', '-prune'),
    output('ps', '-eww', '-o', 'args='),
    readFileSync(`/proc/${daemon.pid}/mountinfo`, 'utf8'),
    readFileSync(join(daemon.dir, 'networks', daemon.bridge, 'dnsmasq.leases'), 'utf8'),
  ];
  const ports = output('ip', '-br', 'link', 'show', 'master', daemon.bridge).match(/^veth\S+/gm) ?? [];
  return [...texts.flatMap((text) => text.match(/^.*run-[0-9a-f]{12}.*$/gm) ?? []), ...ports];
}

/** @param {string} label @param {string} unit @param {number} own @param {number} other @param {number} [target] */
function print(label, unit, own, other, target) {
  const goal = target === undefined ? '' : `≤ ${target}x`;
  lines.push(`| ${label} | ${own.toFixed(0)} ${unit} | ${other.toFixed(0)} ${unit} | ${(own / other).toFixed(2)}x | ${goal} |`);
  console.log(lines.at(-1));
}
