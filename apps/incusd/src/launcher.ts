import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { HEAP_FLAGS } from './daemon/heap-flags.js';

/**
 * Starts the bundled daemon from V8's code cache, which the build makes (decision 11). V8 ignores a cache that does not fit this Node
 * or its flags: the start is slower then, nothing else.
 */
const directory = import.meta.dirname;
const bundle = join(directory, 'incusd-main.cjs');
const CACHE = 'incusd-main.cache';
/** Set by the build: the directory for the code cache of this run, which is written when it ends. */
const { INCUSD_CODE_CACHE: cacheToWrite } = process.env;

// Before the cache is read, which fits only the flags with which it was written.
for (const flag of HEAP_FLAGS) setFlagsFromString(flag);

const isCached = cacheToWrite === undefined && existsSync(join(directory, CACHE));
const script = new Script(`(function (exports, require, module, __filename, __dirname) {${readFileSync(bundle, 'utf8')}\n})`, {
  // No path: the cache keeps the name, and would show the builder's in every stack trace.
  filename: 'incusd-main.cjs',
  ...(isCached ? { cachedData: readFileSync(join(directory, CACHE)) } : {}),
});
if (cacheToWrite !== undefined) process.once('exit', () => writeFileSync(join(cacheToWrite, CACHE), script.createCachedData()));
const main = { exports: {} };
(script.runInThisContext() as (...given: readonly unknown[]) => void)(main.exports, createRequire(bundle), main, bundle, directory);
