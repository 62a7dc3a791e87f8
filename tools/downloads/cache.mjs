/** Keeps downloaded and compiled programs for all checkouts of a user. */
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';

export const CACHE = resolve(process.env.INCUS_BUILD_CACHE || defaultCache());

/** A user without a home of its own, such as `nobody` or root under `sudo -E`, gets a cache in the checkout. */
function defaultCache() {
  const home = process.env.HOME ?? '';
  if (!existsSync(home) || statSync(home).uid !== process.getuid?.()) return join(import.meta.dirname, '../../.build/cache');
  return join(process.env.XDG_CACHE_HOME || join(home, '.cache'), 'incus-ts');
}

/** A short name for some content. @param {readonly (string | Buffer)[]} inputs */
export const keyOf = (inputs) =>
  inputs
    .reduce((hash, input) => hash.update(input).update('\0'), createHash('sha256'))
    .digest('hex')
    .slice(0, 16);

/**
 * Fills a directory of the cache once. It appears complete or not at all, also if several processes fill it.
 * @param {string} name
 * @param {readonly (string | Buffer)[]} inputs Everything that the content depends on.
 * @param {(directory: string) => void} fill
 * @returns The directory.
 */
export function cached(name, inputs, fill) {
  const directory = join(CACHE, `${name}-${keyOf(inputs)}`);
  if (existsSync(directory)) return directory;
  withScratch((work) => {
    fill(work);
    chmodSync(work, 0o755);
    try {
      renameSync(work, directory);
    } catch (error) {
      if (!existsSync(directory)) throw error;
    }
  });
  return directory;
}

/**
 * Runs `work` with a temporary directory on the file system of the cache.
 * @template T
 * @param {(directory: string) => T} work
 */
export function withScratch(work) {
  mkdirSync(CACHE, { recursive: true });
  const directory = mkdtempSync(join(CACHE, '.work-'));
  try {
    return work(directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
