import { closeSync, existsSync, openSync, readSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Script } from 'node:vm';
import { preloadWorker } from '@incus/cluster/runtime/preloaded-worker.js';

/**
 * Starts the bundled daemon. Bundled by itself, beside the two files it loads (`tools/build/bundle-daemon.mjs`):
 *
 * 1. Where there is a cluster, its thread of consensus begins to load at once, beside the daemon.
 * 2. The daemon comes from V8's code cache, made when it was built: compiling six megabytes anew took 0.2 s of every start. A
 *    cache that does not fit (another Node, other flags) is not used, which costs that time and nothing else.
 */
const folder = import.meta.dirname;
const bundle = join(folder, 'incusd-main.cjs');
const cache = join(folder, 'incusd-main.cache');
/** Set by the build: where to leave the code cache of this run when it ends. */
const { INCUSD_CODE_CACHE: cacheToWrite } = process.env;

if (isDaemon(process.argv.slice(2)) && isClustered()) preloadWorker(pathToFileURL(join(folder, 'incusd-raft.cjs')));

const script = load();
if (cacheToWrite !== undefined) process.once('exit', () => writeFileSync(cacheToWrite, script.createCachedData()));
const started = script.runInThisContext() as (...given: readonly unknown[]) => void;
const module = { exports: {} };
started(module.exports, createRequire(pathToFileURL(bundle)), module, bundle, folder);

/**
 * The build made a function of the daemon, and left nothing beyond ASCII: one byte a character. Both files go through the same
 * memory: on a virtual machine the first touch of a page may cost more than reading it.
 */
function load(): Script {
  const isCached = cacheToWrite === undefined && existsSync(cache);
  const memory = Buffer.allocUnsafeSlow(Math.max(statSync(bundle).size, isCached ? statSync(cache).size : 0));
  const source = read(bundle, memory).toString('latin1');
  // No path: the cache keeps the name, and would show the builder's in every stack trace.
  return new Script(source, { filename: 'incusd-main.cjs', ...(isCached ? { cachedData: read(cache, memory) } : {}) });
}

function read(path: string, into: Buffer): Buffer {
  const file = openSync(path, 'r');
  try {
    return into.subarray(0, readSync(file, into));
  } finally {
    closeSync(file);
  }
}

/** By its certificate. Whoever guesses wrong loses nothing but the head start. */
function isClustered(): boolean {
  return existsSync(join(process.env['INCUS_DIR'] ?? '/var/lib/incus', 'cluster.crt'));
}

/** Not one of the short-lived commands. */
function isDaemon(args: readonly string[]): boolean {
  return args[0] !== 'cluster' && !args.some((argument) => ['--version', '--help', '-h'].includes(argument));
}
