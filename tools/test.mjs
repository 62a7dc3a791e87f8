/**
 * `npm test`: everything, in the order in which failing early helps most. Ends with one line `N passed, N failed`.
 * `npm test -- --only unit,system` runs some stages, `--match moves` the test files with that in their path; `--fast` is
 * `npm run check`: of the unit tests, the ones that are not committed yet or lie beside such a file (`x.test.ts` for `x.ts`).
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import {
  BUILD_PACKAGES,
  ensurePackages,
  ensureSubordinateIds,
  isDebian,
  isRoot,
  newerQemu,
  RUN_PACKAGES,
  stockClient70,
  stockIncus,
  stockLxd,
  TEST_PACKAGES,
  VIRTUAL_MACHINE_PACKAGES,
} from './debian.mjs';

const root = join(import.meta.dirname, '..');
const only = argument('--only')?.split(',');
const match = argument('--match');
const fast = process.argv.includes('--fast');
const isDebianRoot = isRoot() && isDebian();
const cache = process.env.INCUS_TEST_CACHE ?? '/var/cache/incus-ts-tests';
/** Of Debian, for the tests of the installed product. */
const releases = (process.env.INCUS_TEST_RELEASES ?? 'bookworm').split(',');
const reports = mkdtempSync(join(tmpdir(), 'incus-ts-reports-'));
/** More broken files than these are no chance, and repeating them would take long. */
const MOST_REPEATED = 4;
/** How long a process may take to end after its tests, in milliseconds. */
const END_MS = 60_000;
/** Most tests wait for a daemon, a disk or a container half of their time: more at once than the two cores of a small machine. */
const LANES = 3;
/** Seconds that each test file took, by path, of each stage. */
const lengths = new Map();
const totals = { passed: 0, failed: 0, skipped: [], pending: {}, unsteady: [], stuck: [] };

/**
 * Interfaces, addresses, firewall and mounts of its own for each process of tests, so that two do not get into each other's way,
 * and nothing they send leaves the machine.
 */
const OWN_NETWORK = ['unshare', '--net', '--mount', '--propagation=private', 'sh', 'tools/own-network.sh'];

/** Stages that repeat the tests of VMs, by the Debian suite that has this version. */
const NEWER_QEMU = { 'qemu-10': 'trixie', 'qemu-11': 'forky' };
const VM_TESTS = [
  ...['virtual-machines', 'machine-life', 'machine-moves', 'machine-nvram-nbd', 'machine-cpus'].map(
    (name) => `test/system/${name}.test.ts`,
  ),
  ...['vm-arm64', 'vm-hardware', 'vm-saved-state'].map((name) => `test/release/${name}.test.ts`),
];

const STAGES = [
  { name: 'build', fast: true, run: () => command(['npm', 'run', '--silent', 'build']) },
  { name: 'types', fast: true, run: () => command([process.execPath, 'node_modules/typescript/bin/tsc', '-b']) },
  { name: 'lint', fast: true, run: () => command(['npm', 'run', '--silent', 'lint']) },
  { name: 'layers', fast: true, run: () => command(['npm', 'run', '--silent', 'layers']) },
  { name: 'generated', fast: true, run: () => command(['npm', 'run', '--silent', 'gen', '--', '--check']) },
  { name: 'lock file', fast: true, run: () => command([process.execPath, 'tools/build/complete-lock.mjs', '--check']) },
  { name: 'unit', fast: true, jobs: () => (fast ? testsOfChanges() : unitTests()) },
  { name: 'simulation', fast: false, jobs: () => files('test/simulation') },
  { name: 'conformance', fast: false, jobs: () => files('test/conformance') },
  // Few and long: after the others, most lanes would have nothing left to do.
  { name: 'installed', fast: false, needsRoot: true, jobs: () => files('test/installed'), needs: () => machines },
  { name: 'system', fast: false, needsRoot: true, jobs: () => files('test/system'), needs: () => images },
  // Too slow for every change: `npm run test:release`.
  { name: 'release', onRequest: true, needsRoot: true, jobs: () => files('test/release'), needs: () => debianMachine },
  ...Object.entries(NEWER_QEMU).map(([name, suite]) => ({
    ...{ name, onRequest: true, needsRoot: true, needs: () => debianMachine },
    jobs: () => VM_TESTS.filter((file) => file.includes(match ?? '')).map((file) => ['--runTestsByPath', file]),
    path: () => newerQemu(cache, suite),
  })),
];

/** Undefined also while it is being prepared, which starts programs. */
let stock = undefined;
let client70 = undefined;
stock = await prepare();
const isAsked = ({ name, fast: isFast, onRequest }) => (only === undefined ? !onRequest && (!fast || isFast) : only.includes(name));
const images = STAGES.some((stage) => stage.needsRoot && isAsked(stage)) ? makeImages() : undefined;
const machines = STAGES.some((stage) => stage.name === 'installed' && isAsked(stage)) ? makeMachines() : undefined;
const debianMachine = STAGES.some((stage) => stage.onRequest && isAsked(stage)) ? makeReleaseGuests() : undefined;
const jobs = [];
for (const stage of STAGES) {
  if (!isAsked(stage)) continue;
  if (stage.needsRoot === true && !isDebianRoot) {
    totals.skipped.push(`${stage.name} (needs root on Debian)`);
    continue;
  }
  if (stage.jobs !== undefined) {
    jobs.push(...stage.jobs().map((args) => ({ stage, args })));
    continue;
  }
  const started = Date.now();
  stage.run();
  console.log(`-- ${stage.name}: ${seconds(started)} s\n`);
}
await inLanes(jobs);
rmSync(reports, { recursive: true, force: true });
for (const [project, count] of Object.entries(totals.pending))
  if (count > 0) totals.skipped.push(`${count} tests of ${project} whose means this machine lacks`);
if (totals.skipped.length > 0) console.log(`Not run: ${totals.skipped.join(', ')}`);
if (totals.unsteady.length > 0) console.log(`Unsteady, passed only when repeated alone: ${totals.unsteady.join(', ')}`);
if (totals.stuck.length > 0) console.log(`Stopped because they did not end after their tests: ${totals.stuck.join(', ')}`);
console.log(`${totals.passed} passed, ${totals.failed} failed`);
process.exit(totals.failed === 0 ? 0 : 1);

/** A machine with nothing but Node and root gets what the tests need; the stock programs are only unpacked. */
async function prepare() {
  if (fast) return undefined;
  if (isDebianRoot) ensurePackages(BUILD_PACKAGES);
  // Compiles for a minute, while Debian's packages come.
  const modules = existsSync(join(root, 'node_modules/jest')) ? undefined : installModules();
  if (isDebianRoot) {
    ensurePackages([...RUN_PACKAGES, ...VIRTUAL_MACHINE_PACKAGES, ...TEST_PACKAGES]);
    ensureSubordinateIds();
  }
  const found = isDebian() ? stockIncus(cache) : undefined;
  if (isDebian() && found === undefined) totals.skipped.push('comparisons with the stock client and daemon (not to be had here)');
  client70 = isDebian() ? stockClient70(cache) : undefined;
  if (isDebian() && client70 === undefined) totals.skipped.push('the day with the client of 7.0 (not to be had here)');
  if (isDebian() && stockLxd(cache) === undefined) totals.skipped.push('the move from LXD (not to be had here)');
  await modules;
  return found;
}

async function installModules() {
  const npm = spawn('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd: root, stdio: 'inherit' });
  const [status] = await once(npm, 'close');
  if (status !== 0) process.exit(1);
}

/**
 * Takes a minute or two beside the first stages. Tests in a network of their own could not get at the mirror; where it
 * fails, those that need an image say so.
 */
async function makeImages() {
  await make('test/fixtures/images/debian.mjs', '--compression', 'gz');
  if (process.arch === 'x64') await make('tools/virtual-machine-image.mjs');
}

/** What the tests of the installed product boot, and the packages they upgrade from. */
async function makeMachines() {
  await images;
  for (const release of releases) await make('test/installed/base.mjs', release);
  await make('test/installed/released.mjs');
}

async function makeReleaseGuests() {
  await images;
  if (!isDebianRoot) return;
  ensurePackages(['qemu-system-arm', 'qemu-efi-aarch64']);
  for (const [name, suite] of Object.entries(NEWER_QEMU))
    if (newerQemu(cache, suite) === undefined) throw new Error(`${name} cannot be had`);
  await make('tools/virtual-machine-image.mjs', '--arm64');
  if (only.includes('release')) await make('test/fixtures/images/debian-machine.mjs');
}

async function make(...script) {
  if (!isDebianRoot) return;
  const maker = spawn(process.execPath, script, { cwd: root, stdio: ['ignore', 'ignore', 'inherit'], env: environment() });
  await once(maker, 'close');
}

function command([program, ...args]) {
  const { status } = spawnSync(program, args, { cwd: root, stdio: 'inherit', env: environment() });
  totals[status === 0 ? 'passed' : 'failed']++;
}

/** In several processes: Node 20 crashes in one that has loaded too many modules anew for its tests. */
function unitTests(count = 8) {
  if (match !== undefined) return [['--testPathPatterns', match]];
  return Array.from({ length: count }, (_, at) => [`--shard=${at + 1}/${count}`]);
}

/** Not all that import a changed file: most slices of the daemon import every driver, and together they take ten minutes. */
function testsOfChanges() {
  const git = (...args) => execFileSync('git', [...args, '-z', '--', 'apps', 'libs', 'tools'], { cwd: root, encoding: 'utf8' }).split('\0');
  const changed = [...git('diff', 'HEAD', '--name-only'), ...git('ls-files', '--others', '--exclude-standard')];
  const tests = changed.map((file) => file.replace(/(\.test)?\.(ts|mjs)$/, '.test.ts'));
  return [...new Set(tests)]
    .filter((file) => file.endsWith('.test.ts') && existsSync(join(root, file)))
    .map((file) => ['--runTestsByPath', file]);
}

/** A process for each, the largest first: what takes long should not begin last. */
function files(folder) {
  return readdirSync(join(root, folder), { recursive: true })
    .filter((name) => name.endsWith('.test.ts') && (match === undefined || name.includes(match)))
    .map((name) => join(folder, name))
    .toSorted((a, b) => statSync(join(root, b)).size - statSync(join(root, a)).size)
    .map((file) => ['--runTestsByPath', file]);
}

/** One stage begins while the last tests of the one before still run: no lane waits for the others. */
async function inLanes(jobs) {
  const waiting = [...jobs];
  const left = new Map();
  for (const { stage } of jobs) left.set(stage, (left.get(stage) ?? 0) + 1);
  const starts = new Map();
  const broken = [];
  const lane = async () => {
    for (let job = waiting.shift(); job !== undefined; job = waiting.shift()) {
      const { stage, args } = job;
      await stage.needs?.();
      if (!starts.has(stage)) starts.set(stage, Date.now());
      const result = await jest(stage, args);
      if (!fast && result.failed > 0 && result.files.length > 0) broken.push({ stage, result });
      else count(stage.name, result);
      left.set(stage, left.get(stage) - 1);
      if (left.get(stage) === 0) console.log(`-- ${stage.name}: ${seconds(starts.get(stage))} s${slowest(stage.name)}\n`);
    }
  };
  await Promise.all(Array.from({ length: LANES }, lane));
  for (const { stage, result } of broken) count(stage.name, await again(stage, result, broken.length));
}

function seconds(since) {
  return ((Date.now() - since) / 1000).toFixed(1);
}

/**
 * A file that failed beside another one is repeated alone, once, and named at the end whatever comes of it: what is unsteady has
 * to be mended, but says less about a change than what always fails. See docs/decisions/0016-unsteady-tests.md.
 */
async function again(stage, first, brokenFiles) {
  if (brokenFiles > MOST_REPEATED) return first;
  console.log(`Once more, alone: ${first.files.join(', ')}`);
  const second = await jest(stage, ['--runTestsByPath', ...first.files]);
  if (second.failed > 0) return first;
  totals.unsteady.push(...first.files);
  return { ...first, passed: first.passed + first.failed, failed: 0 };
}

function slowest(project, howMany = 8) {
  const longest = [...(lengths.get(project) ?? [])].filter(([, seconds]) => seconds >= 10).toSorted((a, b) => b[1] - a[1]);
  if (longest.length === 0) return '';
  return `; longest: ${longest
    .slice(0, howMany)
    .map(([file, took]) => `${basename(file, '.test.ts')} ${took.toFixed(0)} s`)
    .join(', ')}`;
}

function count(project, { passed, failed, pending }) {
  totals.passed += passed;
  totals.failed += failed;
  totals.pending[project] = (totals.pending[project] ?? 0) + pending;
}

/** Resolves to how many tests passed, failed and were skipped, and the files with failures. */
async function jest(stage, extra, triesLeft = 2) {
  const project = stage.name;
  const report = join(reports, `${project}-${randomUUID()}.json`);
  const args = [
    '--experimental-vm-modules',
    '--disable-warning=ExperimentalWarning',
    'node_modules/jest/bin/jest.js',
    '--selectProjects',
    ...(project in NEWER_QEMU ? ['system', 'release'] : [project]),
    '--passWithNoTests',
    '--verbose=false',
    '--runInBand',
    '--json',
    `--outputFile=${report}`,
    ...extra,
  ];
  const { status, signal, isStuck } = await run([process.execPath, ...args], report, stage.path?.());
  if (signal === 'SIGSEGV' && triesLeft > 0) {
    console.log(`Node itself crashed (${signal}) while it ran tests of ${project}: once more`);
    return jest(stage, extra, triesLeft - 1);
  }
  if (!existsSync(report)) return { passed: 0, failed: 1, pending: 0, files: [] };
  const result = JSON.parse(readFileSync(report, 'utf8'));
  const took = result.testResults.map(({ name, startTime, endTime }) => [relative(root, name), (endTime - startTime) / 1000]);
  lengths.set(project, new Map([...(lengths.get(project) ?? []), ...took]));
  const failed = result.numFailedTests + result.numRuntimeErrorTestSuites;
  if (isStuck) totals.stuck.push(extra.join(' '));
  return {
    passed: result.numPassedTests,
    failed: failed === 0 && status !== 0 && !isStuck ? 1 : failed,
    pending: result.numPendingTests,
    files: result.testResults.filter((file) => file.status === 'failed').map((file) => relative(root, file.name)),
  };
}

/**
 * What it says comes in one piece when it has ended: another one runs beside it.
 * @param report Written when the tests are over. What goes on much longer waits for something that a test has left open.
 * @param path A directory whose programs come before those of the machine.
 */
async function run(command, report, path) {
  const [program, ...args] = !fast && isDebianRoot ? [...OWN_NETWORK, ...command] : command;
  const env = { ...environment(), ...(path === undefined ? {} : { PATH: `${path}:${process.env.PATH}` }) };
  const child = spawn(program, args, { cwd: root, stdio: ['ignore', 'ignore', 'pipe'], env });
  const said = [];
  child.stderr.on('data', (chunk) => said.push(chunk));
  let isStuck = false;
  const watch = setInterval(() => {
    if (!existsSync(report) || Date.now() - statSync(report).mtimeMs < END_MS) return;
    isStuck = true;
    child.kill('SIGKILL');
  }, 5_000);
  const [status, signal] = await once(child, 'close');
  clearInterval(watch);
  process.stderr.write(Buffer.concat(said));
  return { status, signal, isStuck };
}

function environment() {
  const paths =
    stock === undefined
      ? {}
      : { INCUS_STOCK_CLIENT: stock.client, INCUS_STOCK_DAEMON: stock.daemon, INCUS_STOCK_LIBRARIES: stock.libraries };
  return {
    ...process.env,
    ...paths,
    INCUS_STOCK_CLIENT_70: client70 ?? '',
    INCUS_TEST_CACHE: cache,
    FORCE_COLOR: process.stderr.isTTY ? '1' : '0',
  };
}

function argument(name) {
  const at = process.argv.indexOf(name);
  return at < 0 ? undefined : process.argv[at + 1];
}
