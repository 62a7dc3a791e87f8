/** The unit tests that `npm run check` runs for a changed file. */
import { posix } from 'node:path';
import RECORDED from './durations.json' with { type: 'json' };

/** The longest files are matrices of the whole daemon. They run only when they, or the source of their name, have changed. */
const LONG = new Set(Object.entries(RECORDED).flatMap(([file, seconds]) => (seconds > 300 ? file : [])));

/** A part of the project, and the two directories below it that name a feature, such as `instances/snapshots`. */
const FEATURE = /^(?<part>(?:apps|libs)\/[^/]+\/src|tools)(?<area>\/[^/]+(?=\/))?(?<feature>\/[^/]+(?=\/))?/;

/**
 * @param {string} path A changed file.
 * @param {readonly string[]} tests All unit tests.
 * @returns {string[]} Its own test, those of its feature's directory, and those that lie directly in the directory above.
 */
export function testsFor(path, tests) {
  const own = tests.filter((test) => test === path.replace(/(\.test)?\.(tsx?|mjs)$/, '.test.ts'));
  const { part, area = '', feature = '' } = FEATURE.exec(path)?.groups ?? {};
  if (part === undefined || path.endsWith('.test.ts')) return own;
  /** @param {string} directory */
  const below = (directory) => tests.filter((test) => test.startsWith(`${directory}/`));
  const ofFeature = feature === '' ? [] : below(part + area + feature);
  const ofArea = tests.filter((test) => posix.dirname(test) === part + area);
  // The tests of a feature without any of its own are among those of its neighbours.
  const near = ofFeature.length === 0 && area !== '' ? below(part + area) : [...ofFeature, ...ofArea];
  return [...own, ...near.filter((test) => !LONG.has(test))];
}
