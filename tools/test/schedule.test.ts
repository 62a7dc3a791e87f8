import { describe, expect, test } from '@jest/globals';
import { BUILD_PACKAGES, RUN_PACKAGES } from '../debian.mjs';
import { problemsOfSuites } from './check-suites.mjs';
import { recordedDurationOf } from './durations.mjs';
import { sourceFiles } from './files.mjs';
import { type Job, LANES, runInLanes } from './lanes.mjs';
import { readOptions } from './options.mjs';
import { PREPARATIONS } from './preparations.mjs';
import { allTasks, type Choice, divide, isBuild, nameOf, needsOf, preparationsFor, selectTasks, shardOf } from './select.mjs';
import { SUITES } from './suites.mjs';

const files = sourceFiles();
const tasks = allTasks(files);
const selected = (choice: Choice): string[] => [...new Set(selectTasks(tasks, choice).map(({ suite }) => suite.name))];
const prepared = (choice: Choice) => preparationsFor(selectTasks(tasks, choice), choice.tier);

describe('suites', () => {
  test('need only suites and preparations that exist', () => {
    const names = [...SUITES, ...PREPARATIONS].map(({ name }) => name);
    const needs = [...SUITES.flatMap((suite) => needsOf(suite, 'all')), ...PREPARATIONS.flatMap((step) => step.needs)];
    expect(needs.filter((name) => !names.includes(name))).toEqual([]);
  });

  test('name only files that exist', () => {
    expect(problemsOfSuites(files)).toEqual([]);
    expect(problemsOfSuites(files.filter((file) => file !== 'test/release/acme.test.ts'))).toEqual([expect.stringContaining('matches no')]);
  });

  test.each(['test/new/a.test.ts', 'test/release/new.test.ts', 'apps/console/a.test.tsx', 'libs/a.spec.ts', 'test/storage/new.sh'])(
    'fail the check when none runs %s',
    (file) => expect(problemsOfSuites([...files, file])).toEqual([expect.stringContaining(`No suite runs ${file}`)]),
  );

  test('bring the preparations they need, but no other checks or tests', () => {
    const choice: Choice = { tier: 'test', only: ['simulation'] };
    expect(selected(choice)).toEqual(['simulation/machines', 'simulation']);
    expect(prepared(choice).map(({ name }) => name)).toEqual(['compilers', 'npm packages', 'container packages']);
  });

  test('of npm test install what the quickstart installs, and no more', () => {
    expect(prepared({ tier: 'test' }).filter(({ asQuickstart }) => !asQuickstart)).toEqual([]);
    expect(prepared({ tier: 'test' }).flatMap(({ installs = [] }) => installs)).toEqual([...BUILD_PACKAGES, ...RUN_PACKAGES]);
  });

  test('of CI run every test file outside test/release and test/real-host', () => {
    const inCi = selectTasks(tasks, { tier: 'ci' }).flatMap(({ file }) => file ?? []);
    expect(inCi.sort()).toEqual(files.filter((file) => file.endsWith('.test.ts') && !/^test\/(release|real-host)\//.test(file)).sort());
  });

  test('beyond CI are all the others, with the build', () => {
    const inCi = selected({ tier: 'ci' });
    const others = selected({ tier: 'all' }).filter((name) => !inCi.includes(name));
    expect(selected({ tier: 'all', isBeyondCi: true })).toEqual(['build', 'types', ...others]);
  });

  test('are chosen by their changed sources', () => {
    const slow = (...changed: string[]): string[] =>
      selected({ tier: 'all', changed }).filter((name) => !selected({ tier: 'ci' }).includes(name));
    expect(slow('libs/drivers/src/network/registry.ts')).toEqual([
      'release/networks',
      'release/helpers',
      'release/stacks',
      'release/stack-updates',
      'release/routes',
      'release/mesh',
      'release/sandboxes',
      'real-host',
      'guest/networks',
    ]);
    expect(slow('libs/drivers/src/network/registry.test.ts', 'test/release/acme.test.ts')).toEqual(['release/acme']);
    expect(selected({ tier: 'all', changed: ['test/simulation/checkers.ts'] })).toEqual(selected({ tier: 'ci' }));
    expect(selected({ tier: 'all', changed: [] })).toEqual([]);
  });

  test.each(['main.ts', 'core/workflows/workflows.ts', 'core/changes/step.ts', 'core/access/decide.ts'])(
    'are all chosen by %s of the daemon',
    (file) => expect(selected({ tier: 'all', changed: [`apps/incusd/src/${file}`] })).toEqual(selected({ tier: 'all' })),
  );

  test('are all chosen by a source that none names, which fails the check', () => {
    const file = 'apps/incusd/src/new/feature.ts';
    expect(selected({ tier: 'all', changed: [file] })).toEqual(selected({ tier: 'all' }));
    expect(problemsOfSuites([...files, file, 'notes.txt'])).toEqual([expect.stringContaining(`No suite names ${file}`)]);
  });
});

describe('npm run check', () => {
  const DAEMON = 'apps/incusd/src/';
  const checked = (path: string): string[] =>
    selectTasks(tasks, { tier: 'check', changed: [DAEMON + path] }).flatMap(({ file = '' }) =>
      file.startsWith(DAEMON) ? file.slice(DAEMON.length) : [],
    );
  const testsBelow = (directory: string): string[] =>
    files.flatMap((file) => (file.startsWith(DAEMON + directory) && file.endsWith('.test.ts') ? file.slice(DAEMON.length) : []));

  test('runs the tests of the feature for a file without a test of its own, and none of other features', () => {
    const tests = checked('instances/migration/move/move-records.ts');
    expect(tests).toEqual(expect.arrayContaining(testsBelow('instances/migration/')));
    expect(tests.filter((file) => !/^instances\/(migration\/|[^/]+$)/.test(file))).toEqual([]);
  });

  test('runs the tests of the neighbours for a feature that has none', () => {
    expect(checked('tasks/core/absent-members.ts')).toEqual(testsBelow('tasks/'));
  });

  test('runs a long matrix only for its own change, and a changed test alone', () => {
    expect(checked('projects/projects.service.ts')).not.toContain('projects/admission-matrix.test.ts');
    expect(checked('projects/admission-matrix.test.ts')).toEqual(['projects/admission-matrix.test.ts']);
  });
});

test.each([1, 2, 7])('%i shards each build, and together run every other task once', (count) => {
  const shards = Array.from({ length: count }, (_, at) => shardOf(tasks, { index: at + 1, count }, recordedDurationOf));
  const others = (some: typeof tasks): string[] => some.flatMap((task) => (isBuild(task) ? [] : nameOf(task))).sort();
  for (const shard of shards) expect(shard.map(nameOf)).toContain('build');
  expect(others(shards.flat())).toEqual(others(tasks));
  expect(new Set(tasks.map(nameOf)).size).toBe(tasks.length);
});

test.each([
  ['--shard 0/2', 'Invalid shard'],
  ['--shard 3/2', 'Invalid shard'],
  ['--seed x', 'Invalid seed'],
  ['--only nothing', 'Unknown suite'],
  ['--ci --all', 'only one of'],
])('%s is refused', (args, message) => expect(() => readOptions(args.split(' '))).toThrow(message));

test('files are divided into groups of equal duration, each file once and the longest first', () => {
  expect(divide(['1', '2', '9', '3', '4'], 2, Number)).toEqual([
    ['9', '1'],
    ['4', '3', '2'],
  ]);
  expect(divide(['1'], 3, Number)).toEqual([['1']]);
  expect(divide([], 3, Number)).toEqual([]);
});

describe('lanes', () => {
  const job = (stage: string, needs: string[], run = async (): Promise<void> => undefined): Job => ({ stage, needs, run });

  test('start a job after all jobs of the stages it needs, and other jobs while it waits', async () => {
    const events: string[] = [];
    const noted = (name: string) => async (): Promise<void> => void events.push(name);
    const jobs = [job('late', ['early', 'not selected'], noted('late')), job('early', [], noted('a')), job('early', [], noted('b'))];
    await runInLanes(jobs, (stage) => events.push(`${stage} ended`));
    expect(events).toEqual(['a', 'b', 'early ended', 'late', 'late ended']);
  });

  test('run a limited number of jobs at once', async () => {
    let [running, most] = [0, 0];
    const run = async (): Promise<void> => {
      most = Math.max(most, ++running);
      await Promise.resolve();
      running--;
    };
    const jobs = Array.from({ length: 3 * LANES }, () => job('tests', [], run));
    await runInLanes(jobs, () => undefined);
    expect(most).toBe(LANES);
  });

  test('refuse stages that need each other', async () => {
    await expect(runInLanes([job('a', ['b']), job('b', ['a'])], () => undefined)).rejects.toThrow('need each other');
  });
});
