/**
 * Compiles better-sqlite3 for the Node in the packages. The add-on in node_modules fits only the builder's Node, and may be an unpinned
 * download. The flags follow its binding.gyp. Unlike node-gyp, this keeps SQLite itself compiled when Node changes.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { hardeningFlags } from '../build/hardening.mjs';
import { CACHE, cached } from '../downloads/cache.mjs';
import { install } from '../downloads/install.mjs';
import { root } from './place.mjs';
import { RUNTIME } from './runtime.mjs';

const SOURCES = join(root, 'node_modules/better-sqlite3');
/** @param {string} path */
const read = (path) => readFileSync(join(SOURCES, path), 'utf8');

export function sqliteVersion() {
  const version = /#define SQLITE_VERSION +"(.*)"/.exec(read('deps/sqlite3/sqlite3.h'))?.[1];
  if (version === undefined) throw new Error('Could not find the version of SQLite in better-sqlite3');
  return version;
}

/** @returns The path of the add-on in the cache. */
export function sqliteAddon() {
  const common = [...hardeningFlags(), '-fPIC', '-pthread', '-DNDEBUG', '-D_FILE_OFFSET_BITS=64', '-D_LARGEFILE_SOURCE', '-w'];
  const options = [...read('deps/defines.gypi').matchAll(/'([A-Z]\S*)',/g)].map(([, option]) => `-D${option}`);
  // Hidden, because Node loads a different SQLite with the same symbols.
  const sqlite = compile(process.env.CC ?? 'cc', 'sqlite3.o', [
    ...common,
    ...options,
    '-std=c99',
    '-fvisibility=hidden',
    '-c',
    'deps/sqlite3/sqlite3.c',
  ]);
  const node = install(RUNTIME);
  return compile(process.env.CXX ?? 'c++', 'better_sqlite3.node', [
    ...common,
    ...['-std=c++20', '-fno-rtti', '-fno-exceptions', '-fno-strict-aliasing', '-shared', '-s', '-Wl,-Bsymbolic'],
    ...['-DNODE_GYP_MODULE_NAME=better_sqlite3', '-DBUILDING_NODE_EXTENSION', '-DUSING_V8_SHARED=1', '-DUSING_UV_SHARED=1'],
    ...['-Ideps/sqlite3', `-I${node}/include/node`, `-ffile-prefix-map=${node}=node`, 'src/better_sqlite3.cpp', sqlite],
  ]);
}

/** @param {string} compiler @param {string} name @param {readonly string[]} args */
function compile(compiler, name, args) {
  const inputs = [process.arch, read('package.json'), execFileSync(compiler, ['--version']), ...args.map((arg) => arg.replace(CACHE, ''))];
  const directory = cached(name, inputs, (work) => {
    console.error(`Compiling ${name} for the packages (once; up to two minutes)`);
    execFileSync(compiler, [...args, '-o', join(work, name)], { cwd: SOURCES, stdio: ['ignore', 'ignore', 'inherit'] });
  });
  return join(directory, name);
}
