/** Finds the places in the source that answer 501, and compares them with the manual's list of missing features. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';

/**
 * One place that answers 501.
 * @typedef {object} Refusal
 * @property {string} file
 * @property {string} message The message up to its first variable; empty if it begins with one.
 */

/**
 * The refusals that an entry of the list explains.
 * @typedef {object} Claim
 * @property {readonly string[]} [messages] Beginnings of messages.
 * @property {readonly string[]} [files] Names of files, for messages that begin with a variable.
 */

const CALL = /\b(?:notImplemented\(|Fault\(\s*'not-implemented',)\s*(?:'([^']*)|`([^`$]*))?/g;
/** Defines `notImplemented`. */
const DEFINITION = 'libs/base/src/fault.ts';

/**
 * @param {string} file
 * @param {string} source
 * @returns {Refusal[]}
 */
export const refusalsIn = (file, source) =>
  Array.from(source.matchAll(CALL), ([, quoted, template]) => ({
    file,
    message: (quoted ?? template ?? '').replace(/^Not implemented: /, ''),
  }));

/** @param {string} root Of the repository. */
export function findRefusals(root) {
  const directories = ['apps', 'libs'].flatMap((part) =>
    readdirSync(join(root, part), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => `${part}/${name}/src`),
  );
  return directories
    .flatMap((directory) => readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' }).map((name) => `${directory}/${name}`))
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.test.ts') && file !== DEFINITION)
    .flatMap((file) => refusalsIn(file, readFileSync(join(root, file), 'utf8')));
}

/**
 * @param {readonly Refusal[]} refusals
 * @param {readonly Claim[]} claims
 * @returns {string[]} One line for each refusal without an entry, and for each entry without a refusal.
 */
export function mismatches(refusals, claims) {
  const matchers = claims.flatMap(({ messages = [], files = [] }) => [
    ...messages.map((name) => ({ name, matches: (/** @type {Refusal} */ { message }) => message.startsWith(name) })),
    ...files.map((name) => ({ name, matches: (/** @type {Refusal} */ { file, message }) => message === '' && basename(file) === name })),
  ]);
  const unlisted = refusals.filter((refusal) => !matchers.some(({ matches }) => matches(refusal)));
  const outdated = matchers.filter(({ matches }) => !refusals.some(matches));
  return [
    ...unlisted.map(({ file, message }) => `${file} answers 501 with "${message}…". Add it to tools/generate/missing-features.mjs`),
    ...outdated.map(({ name }) => `No code answers 501 for "${name}". Remove it from tools/generate/missing-features.mjs`),
  ];
}
