/**
 * `npm run bench`: our daemon and client beside the stock ones, in one run on one machine, as ratios. Writes
 * test/bench/results/daemon.md and, from it, docs/reference/benchmarks.md (`--no-write` only prints). `--quick` leaves out the thousand instances and the full Debian;
 * `--only create,files` runs just those sections (see SECTIONS) and only prints. `--against FOLDER` puts another checkout of
 * ours, built, in the place of the stock daemon: what a change costs, measured in one run; `--times 5` repeats each
 * measurement five times as often, for differences of a few percent.
 */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:http';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { WebSocket } from 'ws';
import { stockClient70, stockDaemon70 } from '../../tools/debian.mjs';
import { Daemon, median, timed } from './bench-daemon.mjs';
import { fullServer } from './full-server.mjs';
import { CountedDisk, processorAtRest, untilQuiet, writtenPerChange } from './rest.mjs';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';

/**
 * @import { StockPrograms } from '../../tools/debian.mjs'
 */

const root = join(import.meta.dirname, '../..');
const { values: flags } = parseArgs({
  options: {
    quick: { type: 'boolean' },
    'no-write': { type: 'boolean' },
    only: { type: 'string' },
    against: { type: 'string' },
    times: { type: 'string', default: '1' },
  },
});
/** In the order they run. */
const SECTIONS = [
  'start',
  'changes',
  'rest',
  'client',
  'tiny',
  'create',
  'exec',
  'files',
  'events',
  'full',
  'lists',
  'lists-1000',
  'running',
  'running-1000',
];
const sections = chosenSections();
const times = Number(flags.times);
if (!Number.isInteger(times) || times < 1) throw new Error(`--times needs a positive whole number, not "${flags.times}"`);
const conditions = await conditionsWhenQuiet();
const cache = process.env.INCUS_TEST_CACHE ?? '/var/cache/incus-ts-tests';
const other = flags.against === undefined ? stockDaemon() : checkout(resolve(flags.against));
/** @type {{ label: string, unit: string, ours: number, theirs: number | undefined, target: string }[]} */
const results = [];

/**
 * Measures the daemons in turns, so that background load affects both. They also take turns going first, because the first is slower.
 * @param {string} label
 * @param {string} unit
 * @param {number} rounds
 * @param {(daemon: Daemon, round: number) => Promise<number>} measure
 * @param {string} [target]
 */
async function compare(label, unit, rounds, measure, target) {
  /** @type {number[][]} */
  const values = daemons.map(() => []);
  for (let round = 0; round < rounds * times; round++)
    for (const daemon of round % 2 === 0 ? daemons : daemons.toReversed())
      values[daemons.indexOf(daemon)]?.push(await measure(daemon, round));
  record(label, unit, values.map(median), target);
}

/**
 * @param {string} label
 * @param {string} unit
 * @param {readonly number[]} values Ours, then the other daemon's if there is one.
 */
function record(label, unit, [ours = NaN, theirs], target = '') {
  results.push({ label, unit, ours, theirs, target });
  const ratio = theirs === undefined ? '' : ` = ${(ours / theirs).toFixed(2)}x`;
  console.log(`${label}: ${ours.toFixed(1)} ${unit}${theirs === undefined ? '' : ` against ${theirs.toFixed(1)}`}${ratio} ${target}`);
}

const daemons = [new Daemon('ours', join(root, 'bin/incusd'), join(root, 'bin/incus'), '', '10.119.0')];
if (other !== undefined) daemons.push(new Daemon('other', other.daemon, other.client, other.libraries, '10.119.8'));

try {
  await run();
} finally {
  for (const daemon of daemons) await daemon.dispose().catch((error) => console.error(`clean-up: ${error.message}`));
}
if (!flags.only && !flags.against) write();

/** @returns {StockPrograms | undefined} */
function stockDaemon() {
  const [daemon, client] = [stockDaemon70(cache), stockClient70(cache)];
  return daemon === undefined || client === undefined ? undefined : { daemon, client, libraries: '' };
}

/** @param {string} folder @returns {StockPrograms} */
function checkout(folder) {
  return { client: join(folder, 'bin/incus'), daemon: join(folder, 'bin/incusd'), libraries: '' };
}

function chosenSections() {
  const wanted = flags.only?.split(',') ?? (flags.quick ? SECTIONS.filter((name) => name !== 'full' && !name.endsWith('-1000')) : SECTIONS);
  const unknown = wanted.filter((name) => !SECTIONS.includes(name));
  if (unknown.length > 0) throw new Error(`no such section: ${unknown.join(', ')}; there are ${SECTIONS.join(', ')}`);
  return new Set(wanted);
}

async function run() {
  for (const daemon of daemons) await daemon.start();
  for (const daemon of daemons) await daemon.addPool();
  if (sections.has('start')) await restarts('with a pool');
  for (const daemon of daemons) await daemon.addBridge();
  if (sections.has('start')) await start();
  if (sections.has('changes')) await changes();
  if (sections.has('rest')) await rest();
  if (sections.has('client'))
    for (const args of [['version'], ['list']])
      await compare(`client: incus ${args[0]}, no instances`, 'ms', 15, (daemon) => timed(() => daemon.incus(args)), '≤ 45 ms');
  if (['tiny', 'exec', 'files', 'running', 'running-1000'].some((name) => sections.has(name))) await importTinyImage();
  if (sections.has('tiny')) await lifeCycle('tiny image', 'tiny', 7, ['≤ 0.6x', '≤ 0.7x', '≤ 0.7x']);
  if (sections.has('create')) await createAlone();
  if (sections.has('exec') || sections.has('files')) await execAndFiles();
  if (sections.has('events')) await compare('event latency', 'ms', 15, (daemon) => eventLatency(daemon));
  if (sections.has('full')) await fullImage();
  if (sections.has('lists')) await lists(0);
  if (sections.has('lists')) await lists(100);
  if (sections.has('lists-1000')) await lists(1000);
  if (sections.has('running') || sections.has('running-1000')) await fullServer(daemons, { compare, record }, sections.has('running-1000'));
}

/** @param {string} content What the database has. */
function restarts(content) {
  /** @param {Daemon} daemon */
  const restart = async (daemon) => {
    await daemon.stop();
    return daemon.start();
  };
  return compare(`daemon start to ready, ${content}`, 'ms', 5, restart);
}

async function start() {
  record(
    'daemon RSS, after its start',
    'MiB',
    daemons.map((daemon) => daemon.rssMiB()),
  );
  await restarts('with a pool and a bridge');
  await compare('GET /1.0', 'ms', 200, (daemon) => timed(() => daemon.call('GET', '/1.0')));
  await compare(
    'GET /1.0, 16 clients',
    '/s',
    5,
    (daemon) => perSecond(16, (agent) => daemon.call('GET', '/1.0', undefined, agent)),
    '≥ 1x',
  );
}

/**
 * Counts the requests answered per second. Each client has its own connection.
 * @param {number} clients
 * @param {(agent: Agent) => Promise<unknown>} call
 */
async function perSecond(clients, call, durationMs = 1000) {
  const until = performance.now() + durationMs;
  const counts = Array.from({ length: clients }, async () => {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    let count = 0;
    for (; performance.now() < until; count++) await call(agent);
    agent.destroy();
    return count;
  });
  return (await Promise.all(counts)).reduce((sum, count) => sum + count) / (durationMs / 1000);
}

/** One client changes a profile again and again. Each change is on the disk before the next begins. */
async function changes() {
  let count = 0;
  /** @param {Daemon} daemon @param {Agent} agent */
  const change = async (daemon, agent) => {
    const reply = await daemon.call('PUT', '/1.0/profiles/changed', { config: { 'user.count': `${++count}` } }, agent);
    if (reply.status_code !== 200) throw new Error(`${daemon.name}: ${reply.error}`);
  };
  for (const daemon of daemons) await daemon.call('POST', '/1.0/profiles', { name: 'changed' });
  await compare('profile changes, one client', '/s', 7, (daemon) => perSecond(1, (agent) => change(daemon, agent)), '≥ 3x');
  for (const daemon of daemons) await daemon.call('DELETE', '/1.0/profiles/changed');
}

async function rest() {
  const percents = await processorAtRest(daemons.map((daemon) => daemon.pid));
  record('CPU at rest', '%', percents, '≤ 0.1 %');
  const resident = daemons.map((daemon) => daemon.rssMiB());
  record('daemon RSS, at rest', 'MiB', resident);
  const [alone, together] = [/** @type {number[]} */ ([]), /** @type {number[]} */ ([])];
  for (const { name, program, client, environment } of daemons) {
    const disk = new CountedDisk();
    const daemon = new Daemon(name, program, client, environment.LD_LIBRARY_PATH ?? '', '10.119.16', disk.mount);
    await daemon.start();
    alone.push(await writtenPerChange(disk, daemon, 1));
    together.push(await writtenPerChange(disk, daemon, 16));
    await daemon.stop();
    disk.dispose();
  }
  record('written to disk for a profile change, one client', 'kB', alone, '≤ 15 kB');
  record('written to disk for a profile change, 16 clients', 'kB', together, '≤ 10 kB');
}

async function importTinyImage() {
  const work = mkdtempSync(join(tmpdir(), 'incus-bench-image-'));
  spawnSync(process.execPath, [join(root, 'tools/busybox-image.mjs'), work]);
  for (const daemon of daemons) await daemon.importImage(join(work, 'image.tar.xz'), 'tiny');
  rmSync(work, { recursive: true });
}

async function createAlone() {
  await compare(
    'instance create (none)',
    'ms',
    20,
    (daemon, round) => timed(() => daemon.operation('POST', '/1.0/instances', { name: `n${round}`, source: { type: 'none' } })),
    '≤ 0.2x',
  );
  await compare('instance delete (none)', 'ms', 20, (daemon, round) => timed(() => daemon.operation('DELETE', `/1.0/instances/n${round}`)));
}

async function execAndFiles() {
  for (const daemon of daemons)
    await daemon.operation('POST', '/1.0/instances', { name: 'x', source: { type: 'image', alias: 'tiny' }, start: true });
  if (sections.has('exec')) {
    await compare('exec round trip (client, true)', 'ms', 9, (daemon) => timed(() => daemon.incus(['exec', 'x', '--', 'true'])));
    /** @param {string} label @param {number} mebibytes @param {string} command */
    const output = (label, mebibytes, command) => {
      const args = ['exec', 'x', '--', 'sh', '-c', command];
      /** @param {Daemon} daemon */
      const measure = async (daemon) => {
        // Emptying the last round's file takes time too.
        rmSync(join(daemon.dir, 'sink'), { force: true });
        return mebibytes / ((await timed(() => throughput(daemon, args))) / 1000);
      };
      return compare(label, 'MiB/s', 5, measure, '≥ 1.2x');
    };
    await output('exec throughput, 256 MiB out', 256, 'dd if=/dev/zero bs=1M count=256 status=none');
    await output('exec throughput, 64 MiB out in writes of 4 KiB', 64, 'dd if=/dev/zero bs=4k count=16384 status=none');
  }
  if (sections.has('files')) {
    const small = '/1.0/instances/x/files?path=/root/small';
    await compare('file of 6 bytes, push', 'ms', 50, (daemon) => timed(() => daemon.call('POST', small, Buffer.from('small\n'))), '≤ 1x');
    await compare('file of 6 bytes, pull', 'ms', 50, (daemon) => timed(() => daemon.call('GET', small)), '≤ 1x');
    const file = join(tmpdir(), `incus-bench-${process.pid}`);
    writeFileSync(file, Buffer.alloc(128 << 20));
    await compare(
      'file push, 128 MiB',
      'MiB/s',
      7,
      async (daemon, round) => 128 / ((await timed(() => daemon.incus(['file', 'push', file, `x/root/f${round}`]))) / 1000),
      '≥ 1x',
    );
    await compare(
      'file pull, 128 MiB',
      'MiB/s',
      7,
      async (daemon, round) => 128 / ((await timed(() => throughput(daemon, ['file', 'pull', `x/root/f${round}`, '-']))) / 1000),
      '≥ 0.7x',
    );
    rmSync(file);
  }
  for (const daemon of daemons) await daemon.clear();
}

async function fullImage() {
  const { stdout } = await promisify(execFile)(process.execPath, [join(root, 'test/fixtures/images/debian.mjs'), '--compression', 'gz'], {
    env: { ...process.env, INCUS_TEST_CACHE: cache },
  });
  /** @param {Daemon} daemon */
  const first = async (daemon) => {
    await daemon.clear();
    if ((await daemon.call('GET', '/1.0/images/aliases/full')).type !== 'error') await daemon.incus(['image', 'delete', 'full']);
    await daemon.importImage(JSON.parse(stdout).metadataPath, 'full');
    await untilQuiet();
    return timed(() => daemon.operation('POST', '/1.0/instances', { name: 'first', source: { type: 'image', alias: 'full' } }));
  };
  await compare('first container of an image, full Debian', 'ms', 3, first, '≤ 0.8x');
  await lifeCycle('full Debian', 'full', 5, ['≤ 0.1x', '≤ 0.7x', '≤ 0.7x']);
}

/** @param {string} label @param {string} alias @param {number} rounds @param {[launch: string, stop: string, remove: string]} targets */
async function lifeCycle(label, alias, rounds, targets) {
  // The first launch unpacks the image; what follows is what a fleet sees.
  for (const daemon of daemons) await daemon.operation('POST', '/1.0/instances', { name: 'warm', source: { type: 'image', alias } });
  /** @param {number} round */
  const name = (round) => `l${round}`;
  await compare(
    `launch, ${label}`,
    'ms',
    rounds,
    async (daemon, round) => {
      // Otherwise it competes with the next spare copy, and with the other daemon's boot and unwritten files.
      await untilQuiet();
      return timed(async () => {
        await daemon.operation('POST', '/1.0/instances', { name: name(round), source: { type: 'image', alias } });
        await daemon.operation('PUT', `/1.0/instances/${name(round)}/state`, { action: 'start', timeout: -1 });
      });
    },
    targets[0],
  );
  await compare(
    `stop --force, ${label}`,
    'ms',
    rounds,
    (daemon, round) =>
      timed(() => daemon.operation('PUT', `/1.0/instances/${name(round)}/state`, { action: 'stop', force: true, timeout: -1 })),
    targets[1],
  );
  await compare(
    `delete, ${label}`,
    'ms',
    rounds,
    (daemon, round) => timed(() => daemon.operation('DELETE', `/1.0/instances/${name(round)}`)),
    targets[2],
  );
  for (const daemon of daemons) await daemon.clear();
}

/** @param {number} count */
async function lists(count) {
  for (const daemon of daemons)
    for (let index = 0; index < count; index += 10) {
      await Promise.all(
        Array.from({ length: 10 }, (_, offset) =>
          daemon.operation('POST', '/1.0/instances', { name: `i${index + offset}`, source: { type: 'none' } }),
        ),
      );
    }
  for (const recursion of [0, 1, 2]) {
    // The stock daemon takes seconds for each of these.
    const rounds = count >= 1000 && recursion === 2 ? 3 : 9;
    const target = count < 1000 ? '' : ['', '≤ 0.2x', '≤ 0.067x'][recursion];
    await compare(
      `list, recursion ${recursion}, ${count} instances`,
      'ms',
      rounds,
      (daemon) => timed(() => daemon.call('GET', `/1.0/instances?recursion=${recursion}`)),
      target,
    );
  }
  if (count >= 1000) {
    await compare(
      `client: incus list, ${count} instances`,
      'ms',
      3,
      (daemon) => timed(() => daemon.incus(['list', '--format', 'csv'])),
      '≤ 0.2x',
    );
    record(
      `daemon RSS, ${count} instances`,
      'MiB',
      daemons.map((daemon) => daemon.rssMiB()),
      '≤ 0.5x',
    );
  }
  for (const daemon of daemons) await daemon.clear();
}

/** @param {Daemon} daemon @param {readonly string[]} args @returns {Promise<void>} */
function throughput(daemon, args) {
  return new Promise((resolve, reject) => {
    const sink = openSync(join(daemon.dir, 'sink'), 'w');
    const child = spawn(daemon.client, args, {
      env: { ...daemon.environment, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'conf') },
      stdio: ['ignore', sink, 'inherit'],
    });
    closeSync(sink);
    child.once('exit', (code) => (code === 0 ? resolve() : reject(new Error(`${args.join(' ')}: exit status ${code}`))));
  });
}

/**
 * From the request that changes a profile to its lifecycle event.
 * @param {Daemon} daemon
 */
async function eventLatency(daemon) {
  const socket = new WebSocket(`ws+unix://${daemon.socket}:/1.0/events?type=lifecycle`);
  await new Promise((resolve) => socket.once('open', resolve));
  /** @type {Promise<number>} */
  const arrived = new Promise((resolve) => socket.once('message', () => resolve(performance.now())));
  const started = performance.now();
  await daemon.call('PATCH', '/1.0/profiles/default', { description: String(started) });
  const time = (await arrived) - started;
  socket.close();
  return time;
}

function write() {
  const rows = results.map(({ label, unit, ours, theirs, target }) => {
    const ratio = theirs === undefined ? '' : `${(ours / theirs).toFixed(2)}x`;
    return `| ${label} | ${format(ours)} ${unit} | ${theirs === undefined ? '' : `${format(theirs)} ${unit}`} | ${ratio} | ${target} |`;
  });
  const text = `## Daemon and client

Written by \`npm run bench\`: our daemon and client beside stock Incus 7.0.2 in one run, taking turns, medians. ${conditions}
The targets are the project's own; a ratio below 1 is
faster for times and sizes, above 1 is faster for throughput.

| What | Ours | Stock | Ratio | Target |
|---|---|---|---|---|
${rows.join('\n')}
`;
  writeResult('daemon', text);
}

/** @param {number} value */
function format(value) {
  return value < 10 ? value.toFixed(2) : value < 100 ? value.toFixed(1) : value.toFixed(0);
}
