import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Script } from 'node:vm';

/**
 * Starts the bundled command line from V8's code cache, made when it was built (`tools/build/bundle-cli.mjs`): compiling anew took
 * half of the time of a short command. A cache that does not fit (another Node, other flags) is not used, and one that is
 * missing is not missed: both cost that time and nothing else.
 */
declare const require: unknown;
const folder = import.meta.dirname;
/** Set by the build: where to leave the code cache of this run when it ends. */
const { INCUS_CODE_CACHE: cacheToWrite } = process.env;

// One byte a character: the build leaves nothing beyond ASCII.
const source = `(function (require) {${readFileSync(join(folder, 'incus-main.cjs'), 'latin1')}\n})`;
// No path: the cache keeps the name, and would show the builder's in every stack trace.
const script = new Script(source, { filename: 'incus-main.cjs', cachedData: cacheToWrite === undefined ? cached() : undefined });
if (cacheToWrite !== undefined) process.once('exit', () => writeFileSync(cacheToWrite, script.createCachedData()));
(script.runInThisContext() as (load: unknown) => void)(require);

function cached(): Buffer | undefined {
  try {
    return readFileSync(join(folder, 'incus-main.cache'));
  } catch {
    return undefined;
  }
}
