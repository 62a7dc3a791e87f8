/** The results of a run on disk, so that a later run can resume it. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { RECORDED } from './durations.mjs';
import { root } from './place.mjs';
import { freshSeed } from './seed.mjs';
import { nameOf } from './select.mjs';
import { SUITES } from './suites.mjs';

/**
 * @import { Task } from './select.mjs'
 * @import { Result } from './results.mjs'
 * @import { Suite, Tier } from './suites.mjs'
 * @typedef {{ sources: string, tier: Tier, result: Result }} Entry
 */

/** Of the files at the top, a log that the user keeps there is no input. */
const INPUT = /\/|\.(json|mjs|md)$/;

/** Such as the script of an emulated host, which no other suite reads. @type {(suite: Suite, file: string) => boolean} */
const isScriptOf = ({ command, tests = [] }, file) =>
  command !== undefined && file.endsWith('.sh') && tests.some((start) => file.startsWith(start));
/** @param {string} file */
const isTest = (file) => file.endsWith('.test.ts') || SUITES.some((suite) => isScriptOf(suite, file));

/** @param {readonly string[]} files */
function digest(files) {
  const hash = createHash('sha1').update(process.version);
  for (const file of files) hash.update(`${file}\0`).update(readFileSync(join(root, file)));
  return hash.digest('hex');
}

export class Journal {
  #path;
  #tier;
  #sharedSources;
  /** @type {Map<string, string>} */
  #testSources;
  /** @type {Map<string, Entry>} */
  #entries;

  /**
   * @param {string} name
   * @param {{ files: readonly string[], tier: Tier, resume: boolean, seed: number | undefined }} run A different seed starts a new journal.
   */
  constructor(name, { files, tier, resume, seed }) {
    this.#path = join(root, '.build/test-runs', `${name}.json`);
    this.#tier = tier;
    this.#testSources = new Map(files.filter(isTest).map((file) => [file, digest([file])]));
    this.#sharedSources = digest(files.filter((file) => INPUT.test(file) && !this.#testSources.has(file) && file !== RECORDED));
    /** @type {{ seed: number, entries: [string, Entry][] } | undefined} */
    const saved = resume && existsSync(this.#path) ? JSON.parse(readFileSync(this.#path, 'utf8')) : undefined;
    this.seed = seed ?? saved?.seed ?? freshSeed();
    this.#entries = new Map(saved?.seed === this.seed ? saved.entries : []);
  }

  /**
   * A result holds until a source changes; a different test file does not count. A file with skipped tests runs again in a larger tier,
   * which installs more programs. So does a file that ran a sample.
   * @param {Task} task
   */
  resultOf(task) {
    const entry = this.#entries.get(nameOf(task));
    if (entry?.sources !== this.#sourcesOf(task)) return undefined;
    const { result, tier } = entry;
    const isPartial = result.skipped.length > 0 || result.isSample;
    return tier !== this.#tier && isPartial && result.failed.length === 0 ? undefined : result;
  }

  /** @param {[Task, Result][]} results */
  record(results) {
    for (const [task, result] of results) this.#entries.set(nameOf(task), { sources: this.#sourcesOf(task), tier: this.#tier, result });
    this.#save();
  }

  /** Call it after the run has reported its failures. The next run then tries only those, with the same seed. */
  dropFailures() {
    for (const [name, { result }] of this.#entries) if (result.failed.length > 0) this.#entries.delete(name);
    this.#save();
  }

  remove() {
    rmSync(this.#path, { force: true });
  }

  /** A static check also reads the test files. @param {Task} task */
  #sourcesOf({ suite, file }) {
    const readsAll = file === undefined && suite.tier === 'check';
    const tests = [...this.#testSources].flatMap(([test, sum]) => (readsAll || test === file || isScriptOf(suite, test) ? sum : []));
    return createHash('sha1').update(this.#sharedSources).update(tests.join()).digest('hex');
  }

  #save() {
    mkdirSync(dirname(this.#path), { recursive: true });
    const temporary = `${this.#path}.${process.pid}`;
    writeFileSync(temporary, JSON.stringify({ seed: this.seed, entries: [...this.#entries] }), { flush: true });
    renameSync(temporary, this.#path);
  }
}
