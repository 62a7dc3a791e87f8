/** Starts the processes of a test run. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DIRECTORIES } from '../../jest.config.mjs';
import { isAmong } from './files.mjs';
import { readProgress } from './jest/progress.mjs';
import { Leftovers } from './leftovers.mjs';
import { OWN_NETWORK, root } from './place.mjs';
import { failure } from './results.mjs';

/** @import { Result } from './results.mjs' */

/** How long a process may take to exit after its tests. One that takes longer waits for something that a test left open. */
const EXIT_MS = 60_000;
/** Not SIGABRT, with which Node also ends a test that takes all memory. */
const CRASHES = ['SIGSEGV', 'SIGBUS', 'SIGILL'];
/** Tests make much short-lived garbage, and leave no core free for the collector's threads. */
const CHEAPER_GC = ['--max-semi-space-size=64', '--single-threaded-gc', '--no-flush-bytecode'];
const JEST_NOISE = /^(Running \w+ projects?|Ran all test suites|Test results written to|Snapshots).*\n/gm;

/** @type {Set<Leftovers>} */
const running = new Set();

/** Root in an unprivileged Docker container cannot. */
export const canMakeNamespaces = () => spawnSync('unshare', ['--net', '--mount', 'true']).status === 0;

/** Kills the running tests and what they started. A preparation is left to end by itself, because it may be installing packages. */
export function killTests() {
  for (const leftovers of running) leftovers.killNow();
}

/**
 * @param {string[]} command
 * @param {{ env: NodeJS.ProcessEnv, stdout: 'pipe' | 'ignore', isStuck?: () => boolean }} options
 */
async function run([program = '', ...args], { env, stdout, isStuck }) {
  const leftovers = new Leftovers();
  running.add(leftovers);
  const child = spawn(program, args, { cwd: root, stdio: ['ignore', stdout, 'pipe'], env: { ...env, ...leftovers.environment } });
  const closed = new Promise((resolve) => child.once('close', resolve));
  for (const stream of [child.stdout, child.stderr])
    stream?.setEncoding('utf8').on('data', (text) => process.stderr.write(String(text).replace(JEST_NOISE, '')));
  let tail = '';
  child.stdout?.on('data', (text) => (tail = `${tail}${text}`.slice(-200)));
  const watch = setInterval(() => (isStuck?.() ? child.kill('SIGKILL') : leftovers.watch(child.pid)), 1_000);
  const [status, signal] = await once(child, 'exit').finally(() => clearInterval(watch));
  const leftRunning = [...(child.killed ? ['jest, which did not exit after its tests'] : []), ...(await leftovers.kill())];
  running.delete(leftovers);
  await closed;
  return { problem: status === 0 || child.killed ? undefined : String(signal ?? `exit status ${status}`), tail, leftRunning };
}

/**
 * A command counts as one test, unless it ends with the line `N passed, N failed`.
 * @param {string[]} command
 * @param {NodeJS.ProcessEnv} env
 * @returns {Promise<Result>}
 */
export async function runCommand(command, env) {
  const started = Date.now();
  const { problem, tail, leftRunning } = await run(command, { env, stdout: 'pipe' });
  const failed = problem === undefined ? [] : [problem];
  const passed = Number(/(\d+) passed, \d+ failed\s*$/.exec(tail)?.[1] ?? 1 - failed.length);
  return { passed, failed, skipped: [], leftRunning, seconds: (Date.now() - started) / 1000 };
}

/**
 * @param {string} step
 * @param {NodeJS.ProcessEnv} env
 * @returns {Promise<import('./prepare.mjs').Prepared | undefined>} Undefined if it failed.
 */
export async function runPreparation(step, env) {
  const child = spawn(process.execPath, ['tools/test/prepare.mjs', step], { cwd: root, stdio: ['ignore', 'pipe', 'inherit'], env });
  const [chunks, [status]] = await Promise.all([child.stdout.toArray(), once(child, 'close')]);
  return status === 0 ? JSON.parse(Buffer.concat(chunks).toString()) : undefined;
}

/**
 * @param {{ files: string[], env: NodeJS.ProcessEnv, ownNetwork: boolean }} what
 * @returns {Promise<Result[]>} One for each file, in their order.
 */
export async function runJest({ files, env, ownNetwork }) {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-report-'));
  const output = join(directory, 'report.json');
  const projects = Object.keys(DIRECTORIES).filter((project) => files.some((file) => isAmong(file, DIRECTORIES[project])));
  const options = ['--verbose=false', '--runInBand', '--json', `--outputFile=${output}`];
  const jest = [process.execPath, ...CHEAPER_GC, 'node_modules/jest/bin/jest.js', '--selectProjects', ...projects, ...options];
  const { problem, leftRunning } = await run([...(ownNetwork ? OWN_NETWORK : []), ...jest, '--runTestsByPath', ...files], {
    env,
    stdout: 'ignore',
    isStuck: () => existsSync(output) && Date.now() - statSync(output).mtimeMs > EXIT_MS,
  });
  const progress = readProgress(output);
  rmSync(directory, { recursive: true });
  const unbegun = files.filter((file) => !progress.has(join(root, file)));
  // The files behind one that has ended the process get a new one.
  const later = unbegun.length > 0 && unbegun.length < files.length ? await runJest({ files: unbegun, env, ownNetwork }) : [];
  const results = files.map((file) => {
    const known = progress.get(join(root, file)) ?? later[unbegun.indexOf(file)];
    return (
      known ?? { ...failure(`jest ended without a report (${problem ?? 'exit status 0'})`), hasCrashed: CRASHES.includes(problem ?? '') }
    );
  });
  const [first] = results;
  const shared = files.length > 1 ? ` (this file, or one of ${files.length - 1} others in its process)` : '';
  if (first !== undefined) first.leftRunning = [...(first.leftRunning ?? []), ...leftRunning.map((command) => `${command}${shared}`)];
  if (problem !== undefined && results.every(({ failed }) => failed.length === 0))
    first?.failed.push(`jest ended with ${problem}${shared}`);
  return results;
}
