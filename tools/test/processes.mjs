/** Starts the processes of a test run. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { root } from './place.mjs';

/** Gives a process its own network and mount namespaces: tests do not disturb each other, and nothing they send leaves the host. */
const OWN_NETWORK = ['unshare', '--net', '--mount', '--propagation=private', 'sh', 'tools/own-network.sh'];
/** How long a process may take to exit after its tests. One that takes longer waits for something that a test left open. */
const EXIT_MS = 60_000;
const JEST_NOISE = /^(Running \w+ projects?|Ran all test suites|Test results written to|Snapshots).*\n/gm;

/**
 * @typedef {object} JestResult
 * @property {number} passed
 * @property {number} failed
 * @property {number} skipped
 * @property {string[]} failedFiles
 * @property {[string, number][]} durations
 * @property {boolean} wasStuck
 */

/**
 * @param {string[]} command
 * @param {NodeJS.ProcessEnv} env
 * @param {'pipe' | 'ignore'} stdout
 */
function start([program = '', ...args], env, stdout) {
  const child = spawn(program, args, { cwd: root, stdio: ['ignore', stdout, 'pipe'], env });
  for (const stream of [child.stdout, child.stderr])
    stream?.setEncoding('utf8').on('data', (text) => process.stderr.write(String(text).replace(JEST_NOISE, '')));
  const ended = once(child, 'close').then(([status, signal]) => ({
    succeeded: status === 0,
    reason: String(signal ?? `exit status ${status}`),
  }));
  return { child, ended };
}

/**
 * @param {string[]} command
 * @param {NodeJS.ProcessEnv} env
 * @returns Whether it succeeded.
 */
export async function runCheck(command, env) {
  return (await start(command, env, 'pipe').ended).succeeded;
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
 * @param {{ projects: string[], files: string[], env: NodeJS.ProcessEnv, ownNetwork: boolean }} what
 * @returns {Promise<JestResult>}
 */
export async function runJest({ projects, files, env, ownNetwork }) {
  const directory = mkdtempSync(join(tmpdir(), 'incus-ts-report-'));
  const report = join(directory, 'report.json');
  const options = ['--verbose=false', '--runInBand', '--json', `--outputFile=${report}`];
  const jest = [process.execPath, 'node_modules/jest/bin/jest.js', '--selectProjects', ...projects, ...options];
  const { child, ended } = start([...(ownNetwork ? OWN_NETWORK : []), ...jest, '--runTestsByPath', ...files], env, 'ignore');
  let wasStuck = false;
  const watch = setInterval(() => {
    if (!existsSync(report) || Date.now() - statSync(report).mtimeMs < EXIT_MS) return;
    wasStuck = true;
    child.kill('SIGKILL');
  }, 5_000);
  const { succeeded, reason } = await ended;
  clearInterval(watch);
  /** @type {import('@jest/test-result').FormattedTestResults | undefined} */
  const result = existsSync(report) ? JSON.parse(readFileSync(report, 'utf8')) : undefined;
  rmSync(directory, { recursive: true });
  if (result === undefined) {
    console.error(`FAIL jest ended without a report (${reason}): ${files.length === 1 ? files[0] : `${files.length} files`}`);
    return { passed: 0, failed: 1, skipped: 0, failedFiles: [], durations: [], wasStuck };
  }
  const failed = result.numFailedTests + result.numRuntimeErrorTestSuites;
  return {
    passed: result.numPassedTests,
    failed: failed === 0 && !succeeded && !wasStuck ? 1 : failed,
    skipped: result.numPendingTests,
    failedFiles: result.testResults.filter(({ status }) => status === 'failed').map(({ name }) => relative(root, name)),
    durations: result.testResults.map(({ name, startTime, endTime }) => [relative(root, name), (endTime - startTime) / 1000]),
    wasStuck,
  };
}
