/**
 * Runs suites of tools/test/suites.mjs side by side, and ends with the line `N passed, N failed`, followed by `, N skipped` if any were.
 * See docs/internals/testing.md.
 */
import { createHash } from 'node:crypto';
import { constants } from 'node:os';
import { bootLinks } from './services.mjs';
import { confirmInstallation } from './test/consent.mjs';
import { MEASURED, recordedDurationOf, saveDurations } from './test/durations.mjs';
import { sourceFiles } from './test/files.mjs';
import { Journal } from './test/journal.mjs';
import { HELP, readOptions } from './test/options.mjs';
import { killTests } from './test/processes.mjs';
import { failure, summarize } from './test/results.mjs';
import { TestRun } from './test/run.mjs';
import { allTasks, includes, nameOf, selectTasks, shardOf } from './test/select.mjs';

const files = sourceFiles();
const { options, tasks } = choose();
if (options.help) console.log(HELP);
else if (options.list) printSuites();
else process.exitCode = (await runTasks()) ? 0 : 1;

function choose() {
  try {
    const options = readOptions(process.argv.slice(2));
    const { match, shard } = options;
    const selected = selectTasks(allTasks(files), options);
    if (match !== undefined && !selected.some((task) => nameOf(task).includes(match)))
      throw new Error(`No test file of the chosen suites matches "${match}". --all searches every suite`);
    return { options, tasks: shard === undefined ? selected : shardOf(selected, shard, recordedDurationOf) };
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${HELP}`);
    process.exit(2);
  }
}

function printSuites() {
  console.log(`${'SUITE'.padEnd(28)}${'TIER'.padEnd(7)}FILES`);
  for (const suite of new Set(tasks.map((task) => task.suite))) {
    const count = suite.command === undefined ? tasks.filter((task) => task.suite === suite).length : '-';
    console.log(`${suite.name.padEnd(28)}${suite.tier.padEnd(7)}${count}`);
  }
}

/** Each selection has its own journal, so a quick run does not end a long one. `--ci` shares that of `npm test`. */
function openJournal() {
  const { tier, only, match, shard, changed, isBeyondCi, restart, seed } = options;
  const selection = createHash('sha1').update(JSON.stringify([only, match, shard, changed !== undefined, isBeyondCi]));
  const name = `${tier === 'ci' ? 'test' : tier}-${selection.digest('hex').slice(0, 8)}`;
  return new Journal(name, { files, tier, seed, resume: includes(tier, 'ci') && !restart });
}

async function runTasks() {
  const journal = openJournal();
  const run = new TestRun(tasks, options, journal);
  const seedLine = `Seed: ${journal.seed} (again: --seed ${journal.seed})`;
  const resumed =
    run.resumed === 0 ? [] : [`Resumed: ${run.resumed} of ${tasks.length} results are from the last run, with the same sources`];
  console.log([seedLine, ...resumed].join('\n'));
  const packages = run.preparations.flatMap(({ installs = [] }) => installs);
  if (run.preparations.some(({ asQuickstart }) => !asQuickstart)) await confirmInstallation(packages, options);
  for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM']))
    process.once(signal, () => {
      killTests();
      process.exit(128 + constants.signals[signal]);
    });

  const [started, hadLinks] = [Date.now(), bootLinks()];
  journal.record([]);
  await run.run();
  for (const link of bootLinks()) if (!hadLinks.includes(link)) run.results.set(link, failure('this service was enabled during the run'));
  saveDurations(run.results, allTasks(files), options);

  const { text, hasPassed } = summarize(run.results, [
    ...run.unavailable.map((what) => `Not run: ${what}`),
    ...resumed,
    `Total: ${((Date.now() - started) / 60_000).toFixed(1)} min; the time of each test file is in ${MEASURED}`,
    seedLine,
  ]);
  console.log(text);
  if (includes(options.tier, 'ci')) {
    if (hasPassed) journal.remove();
    else journal.dropFailures();
  }
  return hasPassed;
}
