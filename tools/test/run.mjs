/** One run of the tests: turns tasks into jobs and collects their results. */
import { availableParallelism, totalmem } from 'node:os';
import { basename } from 'node:path';
import { durationOf } from './durations.mjs';
import { limitMsOf } from './hangs.mjs';
import { LANES, runInLanes } from './lanes.mjs';
import { cache, isDebianRoot } from './place.mjs';
import { canMakeNamespaces, runCommand, runJest, runPreparation } from './processes.mjs';
import { failure } from './results.mjs';
import { divide, isBuild, nameOf, needsOf, preparationsFor } from './select.mjs';

/**
 * @import { Journal } from './journal.mjs'
 * @import { Job } from './lanes.mjs'
 * @import { Preparation } from './preparations.mjs'
 * @import { Result } from './results.mjs'
 * @import { Task } from './select.mjs'
 * @import { Suite, Tier } from './suites.mjs'
 */

/** More failed files than this are not chance, and repeating them would take long. */
const MAX_REPEATED = 4;
/** Emulated hosts at once. Each has up to 4 GiB of memory. */
const MAX_GUESTS = 2;
/**
 * Tests start thousands of short programs. Node would read the host's extra certificates at each start, which no test needs, and the
 * stock programs would collect garbage just before they exit.
 */
const FASTER_STARTS = { NODE_EXTRA_CA_CERTS: undefined, GOGC: '400' };
/** See `test/fixtures/short-lived.ts`. The suites that only `test:all` runs keep the shipped settings, and some of them measure those. */
const SHORT_LIVED_DAEMONS = { INCUS_TEST_SHORT_LIVED: '1' };
/** The compiler and the linter are Go programs that keep most of what they allocate. */
const RARER_GO_GC = { GOGC: '400', GOMEMLIMIT: `${Math.floor(totalmem() / 4)}` };

export class TestRun {
  /** By the name of the task. @type {Map<string, Result>} */
  results = new Map();
  /** What this host cannot test. @type {string[]} */
  unavailable = [];
  resumed = 0;

  #tasks;
  #tier;
  #journal;
  #ownsHost = isDebianRoot && canMakeNamespaces();
  /** @type {NodeJS.ProcessEnv} */
  #env;
  /** The build and the preparations that have failed, or could not start. @type {Set<string>} */
  #broken = new Set();

  /** @param {Task[]} tasks @param {{ tier: Tier, isSampled: boolean }} options @param {Journal} journal */
  constructor(tasks, { tier, isSampled }, journal) {
    this.#tasks = tasks;
    this.#tier = tier;
    this.#journal = journal;
    this.#env = {
      ...process.env,
      INCUS_TEST_CACHE: cache,
      INCUS_TEST_SEED: String(journal.seed),
      INCUS_TEST_SAMPLE: isSampled ? '1' : '0',
      FORCE_COLOR: process.stderr.isTTY ? '1' : '0',
    };
    for (const task of tasks) {
      const earlier = isBuild(task) ? undefined : journal.resultOf(task);
      if (earlier !== undefined) {
        this.results.set(nameOf(task), earlier);
        this.resumed++;
      } else if (task.suite.needsRoot && !this.#ownsHost)
        this.results.set(nameOf(task), { passed: 0, failed: [], skipped: ['all tests (needs root with namespaces, on Debian or Ubuntu)'] });
    }
    this.preparations = preparationsFor([...this.#pending(), ...this.#toRepeat()], tier);
  }

  async run() {
    const pending = this.#pending();
    const suites = [...new Set(pending.map(({ suite }) => suite))];
    /** @type {(suite: Suite) => Job[]} */
    const jobsOf = (suite) => {
      const tasks = pending.filter((task) => task.suite === suite);
      const needs = needsOf(suite, this.#tier);
      const groups = divide(tasks, suite.sharesProcesses ? LANES - 1 : tasks.length, durationOf);
      return groups.map((group) => ({ stage: suite.name, needs, run: () => this.#test(suite, group) }));
    };
    const preparing = this.preparations.map((step) => ({ ...step, stage: step.name, isUrgent: true, run: () => this.#prepare(step) }));
    const fillers = suites.some(({ cores }) => cores === 'all') ? suites.filter(({ fillsWaits }) => fillsWaits) : [];
    /** @type {(cores: Suite['cores']) => Job[]} */
    const jobsWith = (cores) => suites.filter((suite) => suite.cores === cores && !fillers.includes(suite)).flatMap(jobsOf);
    await runInLanes([...preparing, ...jobsWith(undefined)], this.#stageEnded);
    await this.#repeatUnsteadyTests();
    await runInLanes(jobsWith('one'), this.#stageEnded, Math.min(availableParallelism(), MAX_GUESTS));
    await Promise.all([jobsWith('all'), fillers.flatMap(jobsOf)].map((jobs) => runInLanes(jobs, this.#stageEnded, 1)));
    // Not in `test:all`, where those suites take hours.
    if (this.#tier === 'ci') await this.#repeatUnsteadyTests();
  }

  #pending() {
    return this.#tasks.filter((task) => !this.results.has(nameOf(task)));
  }

  #toRepeat() {
    const failed = this.#tasks.filter((task) => {
      const result = this.results.get(nameOf(task));
      return result !== undefined && (task.suite.usesHost || result.hasNoVerdict) && result.failed.length > 0 && !result.wasRepeated;
    });
    return failed.length <= MAX_REPEATED ? failed : [];
  }

  /** See docs/decisions/0016-unsteady-tests.md. */
  async #repeatUnsteadyTests() {
    for (const task of this.#toRepeat()) {
      console.log(`Once more, alone and with the same seed: ${nameOf(task)}`);
      const { failed = [] } = this.results.get(nameOf(task)) ?? {};
      await this.#test(task.suite, [task], (result) => {
        // A test that is skipped the second time has not passed.
        const stillFailed = [...result.failed, ...failed.filter((name) => result.skipped.some((line) => line.startsWith(`${name} (`)))];
        return { ...result, failed: stillFailed, flaky: stillFailed.length === 0 ? failed : [], wasRepeated: true };
      });
    }
  }

  /** @type {(stage: string, seconds: number) => void} */
  #stageEnded = (stage, seconds) => {
    if (seconds < 1) return;
    const longest = this.#tasks
      .filter(({ suite, file }) => suite.name === stage && file !== undefined)
      .map((task) => ({ name: basename(task.file ?? '', '.test.ts'), took: this.results.get(nameOf(task))?.seconds ?? 0 }))
      .filter(({ took }) => took >= 10)
      .sort((a, b) => b.took - a.took)
      .slice(0, 8)
      .map(({ name, took }) => `${name} ${took.toFixed(0)} s`);
    console.log(`-- ${stage}: ${seconds.toFixed(1)} s${longest.length === 0 ? '' : `; longest: ${longest.join(', ')}`}\n`);
  };

  /** @param {string} name @param {string[]} needs */
  #isBlocked(name, needs) {
    const cause = needs.find((need) => this.#broken.has(need));
    if (cause === undefined) return false;
    this.#broken.add(name);
    this.results.set(name, failure(`not run, because it needs "${cause}"`));
    return true;
  }

  /** @param {Preparation} step */
  async #prepare({ name, needs }) {
    if (this.#isBlocked(name, needs)) return;
    const prepared = await runPreparation(name, this.#env);
    if (prepared === undefined) {
      this.#broken.add(name);
      this.results.set(name, failure('the preparation failed'));
    }
    Object.assign(this.#env, prepared?.environment);
    this.unavailable.push(...(prepared?.unavailable ?? []));
  }

  /**
   * @param {Suite} suite
   * @param {Task[]} tasks
   * @param {(result: Result) => Result} amend
   */
  async #test(suite, tasks, amend = (result) => result) {
    if (this.#isBlocked(suite.name, needsOf(suite, this.#tier))) return;
    const results = await this.#execute(suite, tasks);
    /** @type {[Task, Result][]} */
    const ended = tasks.map((task, index) => [task, amend(results[index] ?? failure('no result'))]);
    for (const [task, result] of ended) this.results.set(nameOf(task), result);
    if (suite.name === 'build' && results.some(({ failed }) => failed.length > 0)) this.#broken.add(suite.name);
    this.#journal.record(ended);
  }

  /** @param {Suite} suite @param {Task[]} tasks */
  async #execute({ tier, command, environment, path }, tasks) {
    const env = { ...this.#env, ...environment, ...(path === undefined ? {} : { PATH: `${path()}:${this.#env.PATH}` }) };
    const limitMs = Math.max(...tasks.map(limitMsOf));
    if (command !== undefined) return [await runCommand(command, { ...env, ...(tier === 'check' ? RARER_GO_GC : {}) }, limitMs)];
    const files = tasks.flatMap(({ file }) => file ?? []);
    const savings = { ...FASTER_STARTS, ...(tier === 'all' ? {} : SHORT_LIVED_DAEMONS) };
    return runJest({ files, env: { ...env, ...savings }, ownNetwork: this.#tier !== 'check' && this.#ownsHost, limitMs });
  }
}
