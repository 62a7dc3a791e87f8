/** Chooses what a run does. */
import { testsFor } from './feature-tests.mjs';
import { isAmong } from './files.mjs';
import { PREPARATIONS } from './preparations.mjs';
import { CI_ONLY_SOURCES, COMMON_SOURCES, SUITES, TIERS } from './suites.mjs';

/**
 * @import { Suite, Tier } from './suites.mjs'
 * @typedef {{ suite: Suite, file?: string }} Task A test file of a suite, or the suite's command.
 * @typedef {object} Choice
 * @property {Tier} tier
 * @property {string[] | undefined} [only] Names of suites, of any tier.
 * @property {string | undefined} [match] A part of the path of test files.
 * @property {string[] | undefined} [changed] Changed files.
 * @property {boolean} [isBeyondCi] Leaves out what CI runs, except the build.
 */

/** It reads all sources, as the linter does. */
const SOURCE_RULES = 'tools/source-rules.test.ts';

/** The tests that read the manual and the changelog. @param {string} path */
const readersOf = (path) =>
  path.endsWith('.md') ? ['tools/docs/docs.test.ts', 'apps/incus/src/commands/admin/upgrade-check/upgrade-check.test.ts'] : [];

/** @type {(task: Task) => string} */
export const nameOf = ({ suite, file }) => (file === undefined ? suite.name : suite.isVariant ? `${file} (${suite.name})` : file);
/** @type {(suite: Suite, name: string) => boolean} */
export const isNamed = (suite, name) => suite.name === name || suite.name.startsWith(`${name}/`);
/** @type {(tier: Tier, smaller: Tier) => boolean} */
export const includes = (tier, smaller) => TIERS.indexOf(tier) >= TIERS.indexOf(smaller);
/** The other suites need its result on this host, so it runs in every shard and is never resumed. @param {Task} task */
export const isBuild = ({ suite }) => suite.name === 'build' || suite.name === 'types';

const NAMED_SOURCES = [
  ...COMMON_SOURCES,
  ...CI_ONLY_SOURCES,
  ...SUITES.flatMap(({ sources, tests = [] }) => (sources === undefined ? [] : [...sources, ...tests])),
];

/** Nothing says which suites depend on this source, so its change selects all. @param {string} path */
export const isUnnamed = (path) => !path.endsWith('.test.ts') && !isAmong(path, NAMED_SOURCES);

/**
 * @param {readonly string[]} files All source files.
 * @returns {Task[]}
 */
export function allTasks(files) {
  const tests = files.filter((file) => file.endsWith('.test.ts'));
  /** @param {string} file */
  const ownerOf = (file) => SUITES.find((suite) => !suite.isVariant && isAmong(file, suite.tests));
  return SUITES.flatMap((suite) => {
    if (suite.command !== undefined) return [{ suite }];
    const own = tests.filter((file) => isAmong(file, suite.tests) && (suite.isVariant || ownerOf(file) === suite));
    return own.map((file) => ({ suite, file }));
  });
}

/**
 * @param {Task[]} tasks
 * @param {Choice} choice
 */
export function selectTasks(tasks, { tier, only, match = '', changed, isBeyondCi = false }) {
  const unitTests = tasks.flatMap(({ suite, file }) => (suite.tier === 'check' && file) || []);
  const checked = new Set([SOURCE_RULES, ...(changed ?? []).flatMap((path) => [...testsFor(path, unitTests), ...readersOf(path)])]);
  /** @param {Task} task */
  function isAffected({ suite, file }) {
    if (changed === undefined) return true;
    if (tier === 'check') return file === undefined || checked.has(file);
    if (suite.sources === undefined) return changed.length > 0;
    if (changed.some(isUnnamed)) return true;
    const sources = [...COMMON_SOURCES, ...suite.sources];
    return changed.some((path) => isAmong(path, suite.tests) || (!path.endsWith('.test.ts') && isAmong(path, sources)));
  }
  return tasks
    .filter(({ suite }) => only?.some((name) => isNamed(suite, name)) ?? includes(tier, suite.tier))
    .filter(({ suite, file }) => (file ?? suite.name).includes(match) || (file === undefined && suite.tier === 'check'))
    .filter((task) => !isBeyondCi || task.suite.tier === 'all' || isBuild(task))
    .filter(isAffected);
}

/**
 * @param {Task[]} tasks
 * @param {{ index: number, count: number }} shard `index` counts from 1.
 * @param {(task: Task) => number} durationOf Must be the same on every host.
 */
export function shardOf(tasks, { index, count }, durationOf) {
  const shared = tasks.filter((task) => !isBuild(task));
  const own = new Set(divide(shared, count, durationOf)[index - 1]);
  return tasks.filter((task) => isBuild(task) || own.has(task));
}

/** @type {(suite: Suite, tier: Tier) => string[]} */
export const needsOf = ({ needs, wants = [] }, tier) => (includes(tier, 'ci') ? [...needs, ...wants] : needs);

/**
 * `npm run check` prepares nothing.
 * @param {Task[]} tasks
 * @param {Tier} tier
 */
export function preparationsFor(tasks, tier) {
  return tier === 'check' ? [] : preparationsNamed(tasks.flatMap(({ suite }) => needsOf(suite, tier)));
}

/** Each comes after the preparations that it needs. @param {readonly string[]} names */
export function preparationsNamed(names) {
  const needed = new Set(names);
  // A set also iterates over what is added during the loop.
  for (const name of needed) for (const more of PREPARATIONS.find((step) => step.name === name)?.needs ?? []) needed.add(more);
  return PREPARATIONS.filter(({ name }) => needed.has(name));
}

/**
 * @template T
 * @param {T[]} items
 * @param {number} count
 * @param {(item: T) => number} durationOf
 * @returns {T[][]} At most `count` groups of about the same duration, the one with the longest item first.
 */
export function divide(items, count, durationOf) {
  const groups = Array.from({ length: Math.min(count, items.length) }, () => ({ items: /** @type {T[]} */ ([]), seconds: 0 }));
  for (const item of items.toSorted((a, b) => durationOf(b) - durationOf(a))) {
    const shortest = groups.reduce((best, group) => (group.seconds < best.seconds ? group : best));
    shortest.items.push(item);
    // An item never counts as nothing, or all that take no time would join one group.
    shortest.seconds += Math.max(durationOf(item), 0.1);
  }
  return groups.map((group) => group.items);
}
