/** How many seconds each test file takes, so that the longest start first. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from './place.mjs';
import { nameOf } from './select.mjs';

/** @import { Task } from './select.mjs' */

/** Every file that has run in this clone. */
export const MEASURED = '.build/test-durations.json';
/** The long files only, for a fresh clone. */
export const RECORDED = 'tools/test/durations.json';
const LONG_SECONDS = 10;

/** @type {(file: string) => Record<string, number>} */
const read = (file) => (existsSync(join(root, file)) ? JSON.parse(readFileSync(join(root, file), 'utf8')) : {});

/** @type {(file: string, entries: [string, number][]) => void} */
function write(file, entries) {
  mkdirSync(dirname(join(root, file)), { recursive: true });
  writeFileSync(join(root, file), `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}

const recorded = read(RECORDED);
const known = { ...recorded, ...read(MEASURED) };

/** For a task that has no recorded time. @param {Task} task */
const estimate = ({ suite }) => (suite.cores !== undefined ? 1200 : suite.tier === 'all' ? 120 : 1);

/** @param {Task} task */
export const durationOf = (task) => known[nameOf(task)] ?? estimate(task);

/** The same on every host. A task that keeps cores busy takes the place of several others. @param {Task} task */
export const recordedDurationOf = (task) =>
  (recorded[nameOf(task)] ?? estimate(task)) * { all: 3, one: 1.5, shared: 1 }[task.suite.cores ?? 'shared'];

/**
 * @param {Map<string, import('./results.mjs').Result>} results Of this run.
 * @param {Task[]} tasks All that exist.
 * @param {{ record: boolean }} options
 */
export function saveDurations(results, tasks, { record }) {
  /** @type {[string, number][]} */
  const all = [];
  for (const name of tasks.map(nameOf)) {
    const seconds = results.get(name)?.seconds ?? known[name];
    if (seconds !== undefined) all.push([name, seconds]);
  }
  all.sort(([, a], [, b]) => b - a);
  write(MEASURED, all);
  if (!record) return;
  const long = all.filter(([, seconds]) => seconds >= LONG_SECONDS).sort(([a], [b]) => a.localeCompare(b));
  write(
    RECORDED,
    long.map(([name, seconds]) => [name, Math.round(seconds)]),
  );
}
