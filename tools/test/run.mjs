/** One run of `npm test`: turns stages into jobs and counts their results. */
import { basename } from 'node:path';
import { durationOf, MEASURED } from './durations.mjs';
import { divide, testFilesOf, testFilesOfChanges } from './files.mjs';
import { LANES } from './lanes.mjs';
import { cache, isDebianRoot } from './place.mjs';
import { runCheck, runJest, runPreparation } from './processes.mjs';

/** @typedef {import('./stages.mjs').Stage} Stage */
/** @typedef {import('./processes.mjs').JestResult} JestResult */

/** More failed processes than this are not chance, and repeating them would take long. */
const MAX_REPEATED = 4;
/**
 * Tests start thousands of short programs. Node would read the host's extra certificates at each start, which no test needs, and the
 * stock programs would collect garbage just before they exit.
 */
const FASTER_STARTS = { NODE_EXTRA_CA_CERTS: undefined, GOGC: '400' };

export class TestRun {
  passed = 0;
  failed = 0;
  /** Seconds by test file. @type {Map<string, number>} */
  durations = new Map();

  #match;
  #fast;
  #started = Date.now();
  /** @type {NodeJS.ProcessEnv} */
  #env = { ...process.env, INCUS_TEST_CACHE: cache, FORCE_COLOR: process.stderr.isTTY ? '1' : '0' };
  /** @type {Map<string, string[]>} */
  #filesByStage = new Map();
  /** @type {Map<string, number>} */
  #skippedByStage = new Map();
  /** @type {{ stage: Stage, result: JestResult }[]} */
  #toRepeat = [];
  /** What the summary lists. @type {Record<'times' | 'notRun' | 'unsteady' | 'stuck', string[]>} */
  #notes = { times: [], notRun: [], unsteady: [], stuck: [] };

  /** @param {{ match: string, fast: boolean }} options */
  constructor({ match, fast }) {
    this.#match = match;
    this.#fast = fast;
  }

  /**
   * @param {Stage} stage
   * @returns {import('./lanes.mjs').Job[]}
   */
  jobsOf(stage) {
    const { name, needs, command } = stage;
    if (stage.needsRoot && !isDebianRoot) {
      this.#notes.notRun.push(`${name} (needs root on Debian)`);
      return [];
    }
    if (stage.isPreparation) return [{ stage: name, needs, isUrgent: true, run: () => this.#prepare(name) }];
    if (command !== undefined) return [{ stage: name, needs, run: () => this.#check(command) }];
    const all = this.#fast && stage.fast ? testFilesOfChanges() : (stage.files ?? stage.projects?.flatMap(testFilesOf) ?? []);
    const files = all.filter((file) => file.includes(this.#match));
    this.#filesByStage.set(name, files);
    const groups = divide(files, stage.sharesProcesses ? LANES : files.length, durationOf);
    return groups.map((group) => ({ stage: name, needs, run: () => this.#test(stage, group) }));
  }

  /** @type {(stage: string, seconds: number) => void} */
  stageEnded = (stage, seconds) => {
    const files = this.#filesByStage.get(stage);
    // A preparation that had nothing to do.
    if (files === undefined && seconds < 1) return;
    const longest = [...this.durations]
      .filter(([file, took]) => took >= 10 && files?.includes(file))
      .sort(([, a], [, b]) => b - a)
      .slice(0, 8)
      .map(([file, took]) => `${basename(file, '.test.ts')} ${took.toFixed(0)} s`);
    this.#notes.times.push(`${stage} ${seconds.toFixed(0)} s`);
    console.log(`-- ${stage}: ${seconds.toFixed(1)} s${longest.length === 0 ? '' : `; longest: ${longest.join(', ')}`}\n`);
  };

  /** A file that failed beside others runs once more alone, and the summary names it. See docs/decisions/0016-unsteady-tests.md. */
  async repeatFailedFiles() {
    for (const { stage, result } of this.#toRepeat) {
      const isUnsteady = this.#toRepeat.length <= MAX_REPEATED && (await this.#passAlone(stage, result.failedFiles));
      if (isUnsteady) this.#notes.unsteady.push(...result.failedFiles);
      this[isUnsteady ? 'passed' : 'failed'] += result.failed;
    }
  }

  summary() {
    const { times, notRun, unsteady, stuck } = this.#notes;
    const skipped = [...this.#skippedByStage].map(([stage, count]) => `${count} ${stage} tests that this host is not equipped for`);
    /** @type {(title: string, items: string[]) => string[]} */
    const line = (title, items) => (items.length === 0 ? [] : [`${title}: ${items.join(', ')}`]);
    return [
      ...line('Stages, which overlap', times),
      `Total: ${((Date.now() - this.#started) / 60_000).toFixed(1)} min; the time of each test file is in ${MEASURED}`,
      ...line('Not run', [...notRun, ...skipped]),
      ...line('Flaky, passed only when repeated alone', unsteady),
      ...line('Killed because they did not exit after their tests', stuck),
      `${this.passed} passed, ${this.failed} failed`,
    ].join('\n');
  }

  /** @param {string} step */
  async #prepare(step) {
    const prepared = await runPreparation(step, this.#env);
    if (prepared === undefined) throw new Error(`Failed to prepare: ${step}`);
    Object.assign(this.#env, prepared.environment);
    this.#notes.notRun.push(...(prepared.unavailable ?? []));
  }

  /** @param {string[]} command */
  async #check(command) {
    const succeeded = await runCheck(command, this.#env);
    this[succeeded ? 'passed' : 'failed']++;
  }

  /**
   * @param {Stage} stage
   * @param {string[]} files
   */
  async #test(stage, files) {
    const result = await this.#jest(stage, files);
    this.passed += result.passed;
    if (!this.#fast && result.failedFiles.length > 0) this.#toRepeat.push({ stage, result });
    else this.failed += result.failed;
    if (result.skipped > 0) this.#skippedByStage.set(stage.name, (this.#skippedByStage.get(stage.name) ?? 0) + result.skipped);
    for (const [file, seconds] of result.durations) this.durations.set(file, seconds);
  }

  /**
   * @param {Stage} stage
   * @param {string[]} files
   */
  async #passAlone(stage, files) {
    console.log(`Once more, alone: ${files.join(', ')}`);
    return (await this.#jest(stage, files)).failed === 0;
  }

  /**
   * @param {Stage} stage
   * @param {string[]} files
   */
  async #jest({ name, projects = [], path, environment }, files) {
    const env = {
      ...this.#env,
      ...FASTER_STARTS,
      ...environment,
      ...(path === undefined ? {} : { PATH: `${path()}:${this.#env.PATH}` }),
    };
    const result = await runJest({ projects, files, env, ownNetwork: !this.#fast && isDebianRoot });
    if (result.wasStuck) this.#notes.stuck.push(files.length === 1 ? files.join() : `${files.length} files of ${name}`);
    return result;
  }
}
