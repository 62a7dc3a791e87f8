/** The real runner in a project of its own, whose test files log their runs and fail on request. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { DIRECTORIES } from '../../jest.config.mjs';
import { testIf } from '../../test/fixtures/skip.js';
import { until } from '../../test/fixtures/until.js';
import { LANES } from './lanes.mjs';
import { isDebianRoot, root } from './place.mjs';
import { canMakeNamespaces } from './processes.mjs';

let project: string;

beforeEach(() => {
  project = realpathSync(mkdtempSync(join(tmpdir(), 'incus-ts-runner-')));
  for (const path of ['tools', 'jest.config.mjs', 'package.json', 'test/fixtures/skip.ts', 'test/fixtures/sample.ts'])
    cpSync(join(root, path), join(project, path), { recursive: true, filter: (file) => !file.endsWith('.test.ts') });
  for (const directory of Object.values(DIRECTORIES).flat()) mkdirSync(join(project, directory), { recursive: true });
  symlinkSync(join(root, 'node_modules'), join(project, 'node_modules'));
  write('tools/test/preparations.mjs', 'export const PREPARATIONS = [];');
  // The runner compares the enabled services before and after a run, and this host may install packages meanwhile.
  write('tools/services.mjs', readFileSync(join(root, 'tools/services.mjs'), 'utf8').replace("etc = '/etc'", "etc = 'etc'"));
});
afterEach(() => rmSync(project, { recursive: true }));

function write(path: string, text: string): void {
  mkdirSync(dirname(join(project, path)), { recursive: true });
  writeFileSync(join(project, path), text);
}

/** @param body May use `runs`, the number of times that the file has started. */
function addTest(directory: string, name: string, body: string): void {
  write(
    `${directory}/${name}.test.ts`,
    `import { spawn } from 'node:child_process';
    import { appendFileSync, readFileSync } from 'node:fs';
    import { expect, test } from '@jest/globals';
    import { describeIf, testIf } from '../../test/fixtures/skip.js';
    appendFileSync('${name}.log', process.env.INCUS_TEST_SEED + ' ');
    const runs = readFileSync('${name}.log', 'utf8').trim().split(' ').length;
    ${body}`,
  );
}

const seedsOf = (name: string): string[] =>
  readFileSync(join(project, `${name}.log`), 'utf8')
    .trim()
    .split(' ');
const node = (...args: string[]) =>
  spawnSync(process.execPath, args, { cwd: project, encoding: 'utf8', env: { ...process.env, INCUS_TEST_SEED: '' } });
const run = (...args: string[]) => node('tools/test.mjs', '--only', 'unit,simulation,conformance', ...args);
const FAILS_ONCE = `test('fails once', () => expect(runs).toBe(2));`;

test('only a host test is repeated, with the printed seed, and it is named as flaky', () => {
  addTest('libs/a', 'unit', FAILS_ONCE);
  addTest('test/simulation', 'simulation', FAILS_ONCE);
  addTest('test/conformance', 'host', FAILS_ONCE);
  const { status, stdout } = run();
  const seed = /^Seed: (\d+)/.exec(stdout)?.[1];
  expect(['unit', 'simulation', 'host'].map(seedsOf)).toEqual([[seed], [seed], [seed, seed]]);
  expect(stdout).toMatch(/Flaky.*\n {2}test\/conformance\/host.test.ts: fails once\nFailed:\n.*\n.*\n1 passed, 2 failed\n$/);
  expect(status).toBe(1);
});

test('a crash of Node names the file that was running, which is repeated once, and costs no other file its result', () => {
  const crashes = (when: string): string => `test('crashes', () => void (${when} && process.kill(process.pid, 'SIGSEGV')));`;
  const others = Array.from({ length: 2 * LANES }, (_, at) => `other${at}`);
  addTest('libs/a', 'once', crashes('runs === 1'));
  addTest('libs/a', 'always', crashes('true'));
  for (const name of others) addTest('libs/a', name, `test('passes', () => {});`);
  const { stdout } = run();
  expect(stdout).toMatch(/^Flaky.*\n {2}libs\/a\/once.test.ts: .*SIGSEGV.*\nFailed:\n {2}libs\/a\/always.test.ts: .*SIGSEGV/m);
  expect(stdout).toContain(`\n${others.length + 1} passed, 1 failed`);
  expect(['once', 'always', ...others].map((name) => seedsOf(name).length)).toEqual([2, 2, ...others.map(() => 1)]);
});

test('a file that blocks is killed, named with the program that it waits for, and repeated once', () => {
  addTest(
    'libs/a',
    'blocking',
    `import { spawnSync } from 'node:child_process';
    test('blocks', () => void (runs === 1 && spawnSync('sleep', ['3600'])));`,
  );
  write(
    'tools/test/hangs.mjs',
    readFileSync(join(root, 'tools/test/hangs.mjs'), 'utf8')
      .replace('GRACE_SECONDS = 600', 'GRACE_SECONDS = 25')
      .replace('FACTOR = 4', 'FACTOR = 1'),
  );
  expect(run().stdout).toMatch(/^Flaky.*\n {2}libs\/a\/blocking.test.ts: .*hung: .*; sleep 3600 \[.*\n1 passed, 0 failed\n$/m);
});

test('skipped tests are printed with their reason, one without a reason fails like an uncaught error, and a leftover process is killed', () => {
  addTest(
    'libs/a',
    'skips',
    `describeIf(false, 'needs QEMU').each(['small'])('a %s VM', () => test('boots', () => {}));
    test.skip('forgotten', () => {});
    test('throws later', () => new Promise((done) => setImmediate(() => { setImmediate(done); throw new Error('uncaught'); })));
    testIf(process.platform === 'linux', 'needs /proc')('leaks', () => spawn('sleep', ['600'], { stdio: 'ignore', detached: true }).unref());`,
  );
  const { status, stdout } = run();
  expect(stdout).toContain('Skipped:\n  libs/a/skips.test.ts: a small VM boots (needs QEMU)\n');
  expect(stdout).toContain('Left running, and killed:\n  libs/a/skips.test.ts: sleep 600');
  expect(stdout).toMatch(/^Failed:.*throws later/ms);
  expect(stdout).toContain('forgotten: skipped without a reason');
  expect(status).toBe(1);
});

test('a test that times out ends its process after the cleanup, so that its work disturbs no other test', () => {
  addTest(
    'libs/a',
    'late',
    `import { afterAll } from '@jest/globals';
    afterAll(() => appendFileSync('steps.log', 'cleanup '));
    test('first', () => {});
    test('never ends', () => new Promise(() => setInterval(() => (globalThis.isDisturbed = true), 1)), 20);
    test('next', () => appendFileSync('steps.log', 'next '));
    ${'// Jest starts with the largest file.'.repeat(20)}`,
  );
  const others = Array.from({ length: LANES }, (_, at) => `other${at}`);
  for (const name of others) addTest('libs/a', name, `test('is alone', () => expect(globalThis.isDisturbed).toBeUndefined());`);
  const { stdout } = run();
  expect(seedsOf('steps')).toEqual(['cleanup']);
  expect(stdout).toContain('libs/a/late.test.ts: next (an earlier test or hook timed out)');
  expect(stdout).not.toContain('Left running');
  expect(stdout).toContain(`Failed:\n  libs/a/late.test.ts: never ends\n${others.length + 1} passed, 1 failed, 1 skipped\n`);
});

test('a service that was enabled during the run fails it', () => {
  addTest(
    'libs/a',
    'enabling',
    `import { mkdirSync, symlinkSync } from 'node:fs';
    test('enables', () => {
      mkdirSync('etc/rc2.d', { recursive: true });
      symlinkSync('../init.d/etcd', 'etc/rc2.d/S01etcd');
    });`,
  );
  expect(run().stdout).toMatch(/^Failed:\n {2}etc\/rc2.d\/S01etcd: this service was enabled during the run\n1 passed, 1 failed\n$/m);
});

test('--ci counts the results of npm test, failures included, and runs the files with skipped tests again', () => {
  addTest('libs/a', 'failing', FAILS_ONCE);
  addTest('libs/a', 'skipping', `testIf(runs > 1, 'needs a program')('uses it', () => {});`);
  expect(run('--seed', '7').stdout).toMatch(/\n0 passed, 1 failed, 1 skipped\n$/);
  expect(run('--ci').stdout).toMatch(/\n1 passed, 1 failed\n$/);
  expect(['failing', 'skipping'].map(seedsOf)).toEqual([['7'], ['7', '7']]);
});

test('npm test runs a sample that its seed repeats, and --ci runs all cases unless --whole has', () => {
  addTest(
    'libs/a',
    'matrix',
    `import { sampleOf } from '../../test/fixtures/sample.js';
    test('cells', () => appendFileSync('cells.log', sampleOf('cells', [...Array(50).keys()]) + ' '));`,
  );
  expect(run('--seed', '7').stdout).toContain('Sampled: 1 of the files');
  for (const seed of ['7', '8']) run('--seed', seed);
  for (const flag of ['--ci', '--whole', '--ci']) expect(run(flag).stdout).not.toContain('Sampled');
  const cells = seedsOf('cells');
  expect(cells.map((list) => list.split(',').length)).toEqual([5, 5, 5, 50, 50]);
  expect(cells[1]).toBe(cells[0]);
  expect(cells[2]).not.toBe(cells[0]);
});

test('--all resumes with the same seed, and keeps a result only while the sources are the same', () => {
  addTest('libs/a', 'passing', `test('passes', () => {});`);
  addTest('libs/a', 'failing', `test('fails twice', () => expect(runs).toBe(3));`);
  expect(run('--all').status).toBe(1);
  write('libs/a/source.ts', '');
  expect(run('--all').status).toBe(1);
  expect(run('--all')).toMatchObject({ status: 0, stdout: expect.stringMatching(/Resumed: 1 of 2 .*\n2 passed, 0 failed\n$/s) });
  const [seed] = seedsOf('passing');
  expect(['passing', 'failing'].map(seedsOf)).toEqual([Array(2).fill(seed), Array(3).fill(seed)]);
});

testIf(isDebianRoot && canMakeNamespaces(), 'needs root with namespaces')("a guest's script ends only the results of its own suite", () => {
  write(
    'test/storage/run.mjs',
    `(await import('node:fs')).appendFileSync(process.argv[2] + '.log', 'ran ');\nprocess.exit(+(process.argv[2] === '--vsock'));`,
  );
  for (const script of ['tour.sh', 'docker.sh']) {
    write(`test/storage/${script}`, '');
    node('tools/test.mjs', '--all', '--only', 'guest/tour,guest/docker,guest/vsock');
  }
  expect(['--tour', '--docker'].map((name) => seedsOf(name).length)).toEqual([1, 2]);
});

test('a preparation waits for the one that an interrupted run has left running', async () => {
  addTest('libs/a', 'unit', `test('passes', () => {});`);
  write('tools/test/preparations.mjs', `export const PREPARATIONS = [{ name: 'restic', needs: [] }];`);
  write(
    'tools/test/prepare.mjs',
    `import { appendFileSync, existsSync } from 'node:fs';
    import { setTimeout } from 'node:timers/promises';
    appendFileSync('steps.log', 'begin ');
    while (existsSync('hold')) await setTimeout(10);
    appendFileSync('steps.log', 'end ');
    console.log('{}');`,
  );
  for (const name of ['hold', 'steps.log']) write(name, '');
  const steps = (): string => readFileSync(join(project, 'steps.log'), 'utf8');
  const env = { ...process.env, INCUS_TEST_CACHE: join(project, 'cache') };
  const start = () => spawn(process.execPath, ['tools/test.mjs', '--only', 'unit'], { cwd: project, env, stdio: 'ignore' });
  const hasWaiter = (): boolean =>
    new RegExp(`-> FLOCK .*:${statSync(join(project, 'cache/restic.lock')).ino} `).test(readFileSync('/proc/locks', 'utf8'));

  const interrupted = start();
  await until(() => steps() !== '', 30_000, 'the first preparation');
  interrupted.kill('SIGINT');
  await once(interrupted, 'exit');
  const exited = once(start(), 'exit');
  await until(() => steps() !== 'begin ' || hasWaiter(), 30_000, 'the second preparation');
  rmSync(join(project, 'hold'));
  expect(await exited).toEqual([0, null]);
  expect(steps()).toBe('begin end begin end ');
});

test('plain jest adds up the coverage of test files that share a module, and leaves the host tests out', () => {
  const functions = ['one', 'two', 'never'].map((name) => `export function ${name}(): Name {\n  return '${name}';\n}\n`);
  write('libs/a/source.ts', `type Name = string;\n${functions.join('')}`);
  for (const name of ['one', 'two'])
    addTest('libs/a', name, `import { ${name} } from './source.js';\ntest('${name}', () => expect(${name}()).toBe('${name}'));`);
  addTest('test/system', 'host', FAILS_ONCE);
  const { status, stdout } = node('node_modules/jest/bin/jest.js', '--coverage', '--runInBand', '--no-cache');
  expect(stdout).toMatch(/source\.ts .*\| +66\.66 .*\| 9-10 /);
  expect(status).toBe(0);
});

testIf(isDebianRoot && canMakeNamespaces(), 'needs root with namespaces')('only the long simulation runs beside the upgrade', () => {
  const meets = (other: string): string => `test('meets', async () => {
    const { existsSync } = await import('node:fs');
    while (!existsSync('${other}.log')) await new Promise((resolve) => setTimeout(resolve, 20));
    expect(existsSync('ended')).toBe(true);
  });`;
  addTest('test/simulation', 'short', `test('ends', () => appendFileSync('ended', ''));`);
  addTest('test/simulation/machines', 'machines', meets('cluster-upgrade-previous'));
  addTest('test/system', 'cluster-upgrade-previous', meets('machines'));
  expect(node('tools/test.mjs', '--only', 'simulation,system/upgrade').stdout).toMatch(/\n3 passed, 0 failed\n$/);
});
