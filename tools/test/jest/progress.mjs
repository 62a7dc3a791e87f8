/** What a jest process has done so far. Jest writes its own report only at the end, so a crash of Node would lose all of it. */
import { appendFileSync, existsSync, readFileSync, statSync } from 'node:fs';

/**
 * @typedef {object} Progress
 * @property {string} path A test file.
 * @property {import('../results.mjs').Result} [result] Undefined: the file has begun.
 */

/** @type {(report: string, progress: Progress) => void} */
export const recordProgress = (report, progress) => appendFileSync(`${report}.progress`, `${JSON.stringify(progress)}\n`);

/** When a file last began or ended. @param {string} report */
export const lastProgressMs = (report) => statSync(`${report}.progress`, { throwIfNoEntry: false })?.mtimeMs;

/** @param {string} report The path of jest's report. @returns By the path of the test file. */
export function readProgress(report) {
  const lines = existsSync(`${report}.progress`) ? readFileSync(`${report}.progress`, 'utf8').split('\n').slice(0, -1) : [];
  return new Map(lines.map((line) => /** @type {Progress} */ (JSON.parse(line))).map(({ path, result }) => [path, result]));
}
