/** Compiles one TypeScript file for the tests with swc, without checking types, and caches the result on disk. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { threadId } from 'node:worker_threads';

const require = createRequire(import.meta.url);
const CACHE = join(import.meta.dirname, '../../../.build/test-modules');

/** @type {import('@swc/core').Options} */
const OPTIONS = {
  swcrc: false,
  sourceMaps: true,
  inlineSourcesContent: false,
  jsc: {
    target: 'esnext',
    parser: { syntax: 'typescript', decorators: true },
    transform: { legacyDecorator: true, decoratorMetadata: true },
  },
  module: { type: 'es6' },
};
const COMPILER = JSON.stringify([require('@swc/core/package.json').version, OPTIONS]);

/** @param {string} text */
const digest = (text) => createHash('sha1').update(text).digest('hex');
/** @param {string} file */
export const cacheEntryOf = (file) => join(CACHE, digest(file));

/**
 * @param {string} file
 * @returns {{ code: string, map: string }}
 */
export function compile(file) {
  const source = readFileSync(file, 'utf8');
  const version = digest(COMPILER + source);
  const entry = cacheEntryOf(file);
  const cached = existsSync(entry) ? readFileSync(entry, 'utf8').split('\0') : [];
  if (cached.length === 3 && cached[0] === version) return { map: cached[1] ?? '', code: cached[2] ?? '' };

  /** @type {typeof import('@swc/core')} */
  const swc = require('@swc/core');
  const { code, map = '' } = swc.transformSync(source, { ...OPTIONS, filename: file });
  // Other processes read the cache at the same time.
  const temporary = `${entry}.${process.pid}.${threadId}`;
  mkdirSync(CACHE, { recursive: true });
  writeFileSync(temporary, [version, map, code].join('\0'));
  renameSync(temporary, entry);
  return { code, map };
}
