/**
 * Snapshots, copies, images, backups, lists and metrics: our daemon and the stock one on one machine, taking turns. Needs root
 * and btrfs. Writes its section of docs/reference/benchmarks.md.
 */
import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { stockDaemon } from '../fixtures/daemon.js';
import { ROOT } from '../harness/root.js';
import { StorageReport } from './storage-report.js';
import { Side } from './storage-side.js';
import { median } from './store-measure.js';

const SECTIONS = ['images', 'dir', 'btrfs', 'lists', 'metrics'] as const;
type Section = (typeof SECTIONS)[number];
const SNAPSHOTS = 1000;
const SNAPSHOT_OWNERS = 10;
const RUNNING = 50;
const FAKES = 1000;
const MAKERS = 10;
/** Both daemons show figures of instances again for so long. */
const METRICS_KEPT_MS = 8_100;
/** What the one before left to do in the background shall not be paid by the next. */
const CALM_MS_MAX = 5_000;

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: SECTIONS.join(',') },
    rounds: { type: 'string', default: '3' },
    'no-write': { type: 'boolean', default: false },
  },
});
const wanted = flags.only.split(',');
for (const name of wanted)
  if (!SECTIONS.some((section) => section === name)) throw new Error(`no section ${name}; there are ${SECTIONS.join(', ')}`);
const rounds = Number(flags.rounds);
const why = whyNoBtrfs() ?? (stockDaemon() === undefined ? 'needs a stock daemon' : undefined);
if (why !== undefined) throw new Error(`The benchmark ${why}`);

const report = new StorageReport(SECTIONS);
const work = mkdtempSync(join(tmpdir(), 'incus-bench-files-'));
const sides: Side[] = [];
/** Medians of launches by pool and daemon, for the comparison across pools. */
const launches = new Map<string, readonly number[]>();
let section: Section = 'images';

try {
  // Interrupted, it still takes away what it made.
  await Promise.race([measure(), interrupted()]);
} finally {
  for (const side of sides) await side.dispose().catch((error: unknown) => console.error(`clean-up of ${side.flavour}: ${String(error)}`));
  rmSync(work, { recursive: true, force: true });
}
report.finish(!flags['no-write'] && SECTIONS.every((section) => wanted.includes(section)));

async function measure(): Promise<void> {
  for (const flavour of ['ours', 'stock'] as const) sides.push(await Side.start(flavour));
  const { stdout } = await promisify(execFile)(process.execPath, [join(ROOT, 'test/fixtures/images/debian.mjs'), '--compression', 'gz']);
  const { metadataPath, fingerprint } = JSON.parse(stdout) as { readonly metadataPath: string; readonly fingerprint: string };
  await images(metadataPath, fingerprint);
  for (const driver of ['dir', 'btrfs'] as const) if (begins(driver)) await instancesOn(driver, fingerprint);
  acrossPools();
  if (begins('lists')) await lists();
  if (begins('metrics')) await metrics();
}

function interrupted(): Promise<never> {
  return new Promise((_resolve, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => reject(new Error(`ended by ${signal}`)));
  });
}

function begins(name: Section): boolean {
  section = name;
  return wanted.includes(name);
}

async function images(file: string, fingerprint: string): Promise<void> {
  const imported = (side: Side): Promise<unknown> => side.upload('/1.0/images', file);
  if (begins('images'))
    await compare('image import, full Debian (94 MiB)', imported, {
      after: (side) => side.operation('DELETE', `/1.0/images/${fingerprint}`),
    });
  for (const side of sides) await imported(side);
}

/** What is done with an instance of a full Debian, 250 MiB in 10,000 files, on a pool of its own. */
async function instancesOn(driver: 'dir' | 'btrfs', fingerprint: string): Promise<void> {
  const source = { type: 'image', fingerprint };
  const remove = (name: string) => (side: Side) => side.operation('DELETE', `/1.0/instances/${name}`);
  const create = (side: Side, name: string, from: unknown, pool: string = driver): Promise<unknown> =>
    side.operation('POST', '/1.0/instances', { name, source: from, devices: { root: { type: 'disk', path: '/', pool } } });

  // The first one of a pool unpacks the image: each round has a pool of its own.
  const fresh = Array.from({ length: rounds }, (_, round) => `${driver}${round}`);
  for (const side of sides)
    for (const name of [driver, ...fresh])
      await side.change('POST', '/1.0/storage-pools', { name, driver, config: driver === 'dir' ? {} : { size: '10GiB' } });
  await compare(`${driver}: create from an image not yet unpacked`, (side, round) => create(side, 'first', source, fresh[round]), {
    after: remove('first'),
  });
  for (const side of sides) await create(side, 'base', source);
  const launched = await compare(
    `${driver}: launch${driver === 'dir' ? ', with a spare copy of the image ready' : ''}`,
    async (side) => {
      await create(side, 'new', source);
      await side.operation('PUT', '/1.0/instances/new/state', { action: 'start', timeout: -1 });
    },
    {
      after: async (side) => {
        await side.operation('PUT', '/1.0/instances/new/state', { action: 'stop', force: true, timeout: -1 });
        await remove('new')(side);
      },
    },
  );
  launches.set(driver, launched);

  const snapshots = '/1.0/instances/base/snapshots';
  await compare(`${driver}: snapshot create`, (side, round) => side.operation('POST', snapshots, { name: `s${round}` }));
  await compare(`${driver}: snapshot restore`, (side) => side.operation('PUT', '/1.0/instances/base', { restore: `s${rounds - 1}` }));
  await compare(`${driver}: snapshot delete`, (side, round) => side.operation('DELETE', `${snapshots}/s${round}`));
  await compare(`${driver}: copy`, (side) => create(side, 'copy', { type: 'copy', source: 'base' }), { after: remove('copy') });
  await transfers(driver, remove('imported'));
  for (const side of sides) await remove('base')(side);
}

async function transfers(driver: 'dir' | 'btrfs', removeImported: (side: Side) => Promise<unknown>): Promise<void> {
  const published = new Map<Side, string>();
  await compare(
    `${driver}: publish`,
    async (side) => {
      const done = await side.operation('POST', '/1.0/images', { source: { type: 'instance', name: 'base' } });
      published.set(side, (done as { readonly fingerprint: string }).fingerprint);
    },
    { after: (side) => side.operation('DELETE', `/1.0/images/${published.get(side)}`) },
  );
  const backups = '/1.0/instances/base/backups';
  const fileOf = (side: Side): string => join(work, `${side.flavour}.tar.gz`);
  await compare(
    `${driver}: export`,
    async (side) => {
      await side.operation('POST', backups, { name: 'b' });
      await side.download(`${backups}/b/export`, fileOf(side));
    },
    { after: (side) => side.operation('DELETE', `${backups}/b`) },
  );
  await compare(
    `${driver}: import`,
    (side) => side.upload('/1.0/instances', fileOf(side), { 'X-Incus-name': 'imported', 'X-Incus-pool': driver }),
    { after: removeImported },
  );
}

function acrossPools(): void {
  const [ours] = launches.get('btrfs') ?? [];
  const [, stock] = launches.get('dir') ?? [];
  if (ours !== undefined && stock !== undefined) report.add('btrfs', 'launch: ours on btrfs, stock on dir', ours, stock, '≤ 0.2x');
}

async function lists(): Promise<void> {
  const each = SNAPSHOTS / SNAPSHOT_OWNERS;
  const fill = async (side: Side): Promise<void> => {
    await side.change('POST', '/1.0/storage-pools', { name: 'lists', driver: 'btrfs', config: { size: '5GiB' } });
    await manyTimes(SNAPSHOT_OWNERS, async (owner) => {
      const devices = { root: { type: 'disk', path: '/', pool: 'lists' } };
      await side.operation('POST', '/1.0/instances', { name: `l${owner}`, source: { type: 'none' }, devices });
      for (let at = 0; at < each; at++) await side.operation('POST', `/1.0/instances/l${owner}/snapshots`, { name: `s${at}` });
    });
  };
  await Promise.all(sides.map(fill));
  const options = { rounds: 3 * rounds, isLight: true };
  await compare(`${each} snapshots of an instance`, (side) => side.get('/1.0/instances/l0/snapshots?recursion=1'), options);
  await compare(`list of instances with ${SNAPSHOTS} snapshots, recursion 1`, (side) => side.get('/1.0/instances?recursion=1'), options);
  await compare(`list of instances with ${SNAPSHOTS} snapshots, recursion 2`, (side) => side.get('/1.0/instances?recursion=2'), options);
  const remove = (side: Side): Promise<void> =>
    manyTimes(SNAPSHOT_OWNERS, async (owner) => void (await side.operation('DELETE', `/1.0/instances/l${owner}`)));
  await Promise.all(sides.map(remove));
}

async function metrics(): Promise<void> {
  const folder = join(work, 'tiny');
  await promisify(execFile)(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), folder]);
  for (const [at, side] of sides.entries()) {
    const { fingerprint } = (await side.upload('/1.0/images', join(folder, 'image.tar.xz'))) as { readonly fingerprint: string };
    const network = `bn${side.flavour}5`;
    await side.change('POST', '/1.0/networks', {
      name: network,
      type: 'bridge',
      config: { 'ipv4.address': `10.119.${5 + at}.1/24`, 'ipv6.address': 'none' },
    });
    await side.change('POST', '/1.0/storage-pools', { name: 'tiny', driver: 'dir' });
    const devices = { root: { type: 'disk', path: '/', pool: 'tiny' }, eth0: { type: 'nic', network, name: 'eth0' } };
    await manyTimes(RUNNING, (index) =>
      side.operation('POST', '/1.0/instances', { name: `m${index}`, source: { type: 'image', fingerprint }, devices, start: true }),
    );
  }
  await scrapes(`metrics, ${RUNNING} running containers`, sides, '≤ 1x');
  const fake = await Side.start('ours', ['--fake']);
  try {
    await fake.change('POST', '/1.0/storage-pools', { name: 'fake', driver: 'dir' });
    const devices = { root: { type: 'disk', path: '/', pool: 'fake' } };
    await manyTimes(FAKES, (index) =>
      fake.operation('POST', '/1.0/instances', { name: `m${index}`, source: { type: 'none' }, devices, start: true }),
    );
    await scrapes(`metrics, ${FAKES} containers of the fake driver`, [fake], '≤ 200 ms');
  } finally {
    await fake.dispose();
  }
}

async function scrapes(what: string, scraped: readonly Side[], target: string): Promise<void> {
  const times = scraped.map((): number[] => []);
  for (let round = 0; round < rounds; round++) {
    await pause(METRICS_KEPT_MS);
    for (const [index, side] of scraped.entries()) times[index]?.push(await timed(() => side.download('/1.0/metrics', '/dev/null')));
  }
  const [ours = Number.NaN, stock] = times.map(median);
  report.add(section, what, ours, stock, target);
}

interface CompareOptions {
  readonly rounds?: number;
  /** Reads only, quickly: waits for nothing before. */
  readonly isLight?: boolean;
  /** Not measured. */
  readonly after?: (side: Side) => Promise<unknown>;
}

/** The two take turns, so that what else the machine does hits both. @returns The medians */
async function compare(
  what: string,
  measured: (side: Side, round: number) => Promise<unknown>,
  options: CompareOptions = {},
): Promise<readonly number[]> {
  const times = sides.map((): number[] => []);
  for (let round = 0; round < (options.rounds ?? rounds); round++)
    for (const [index, side] of sides.entries()) {
      if (options.isLight !== true) await calm();
      times[index]?.push(await timed(() => measured(side, round)));
      await options.after?.(side);
    }
  const medians = times.map(median);
  const [ours = Number.NaN, stock] = medians;
  report.add(section, what, ours, stock);
  return medians;
}

async function timed(measured: () => Promise<unknown>): Promise<number> {
  const started = performance.now();
  await measured();
  return performance.now() - started;
}

/** Nothing is left to write, and a tenth of a second long nobody did much. */
async function calm(): Promise<void> {
  spawnSync('sync');
  const deadline = performance.now() + CALM_MS_MAX;
  for (let before = ticks(); performance.now() < deadline;) {
    await pause(100);
    const after = ticks();
    if (after.busy - before.busy < 0.2 * (after.all - before.all)) return;
    before = after;
  }
}

/** Of all processors since the start of the machine. */
function ticks(): { readonly busy: number; readonly all: number } {
  const [user = 0, nice = 0, system = 0, idle = 0, waiting = 0, ...rest] = (
    /^cpu +(.*)$/m.exec(readFileSync('/proc/stat', 'utf8'))?.[1] ?? ''
  )
    .split(' ')
    .map(Number);
  const busy = user + nice + system + waiting + rest.slice(0, 3).reduce((sum, value) => sum + value, 0);
  return { busy, all: busy + idle };
}

async function manyTimes(count: number, make: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  await Promise.all(
    Array.from({ length: Math.min(count, MAKERS) }, async () => {
      while (next < count) await make(next++);
    }),
  );
}
