/** How many seconds each test file takes, so that the longest start first. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from './place.mjs';

/** Every file that has run in this clone. */
export const MEASURED = '.build/test-durations.json';
/** The long files only, for a fresh clone. */
const RECORDED = 'tools/test/durations.json';
const LONG_SECONDS = 10;

/** @type {(file: string) => Record<string, number>} */
const read = (file) => (existsSync(join(root, file)) ? JSON.parse(readFileSync(join(root, file), 'utf8')) : {});

/** @type {(file: string, entries: [string, number][]) => void} */
function write(file, entries) {
  mkdirSync(dirname(join(root, file)), { recursive: true });
  writeFileSync(join(root, file), `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}

const known = { ...read(RECORDED), ...read(MEASURED) };

/** @param {string} file */
export const durationOf = (file) => known[file] ?? 1;

/**
 * @param {Map<string, number>} durations Of this run.
 * @param {{ record: boolean }} options
 */
export function saveDurations(durations, { record }) {
  const all = Object.entries({ ...known, ...Object.fromEntries(durations) }).filter(([file]) => existsSync(join(root, file)));
  all.sort(([, a], [, b]) => b - a);
  write(MEASURED, all);
  if (!record) return;
  const long = all.filter(([, seconds]) => seconds >= LONG_SECONDS).sort(([a], [b]) => a.localeCompare(b));
  write(
    RECORDED,
    long.map(([file, seconds]) => [file, Math.round(seconds)]),
  );
}
