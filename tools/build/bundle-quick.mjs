/**
 * Builds `apps/incus/dist/incus-quick`, which runs most short commands without Node, and the code for it. Needs QuickJS: the pinned one,
 * or the one in the directory that `QUICKJS` names. Without it `incus` starts Node for every command.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { installIfAvailable } from '../downloads/install.mjs';
import { bundledFiles, recordContents } from './contents.mjs';
import { hardeningFlags, STATIC_PIE } from './hardening.mjs';

const root = join(import.meta.dirname, '../..');
const source = join(root, 'apps/incus/src');
const dist = join(root, 'apps/incus/dist');

/** The top-level commands that run without Node, with their aliases, and the modules that they load on demand. */
const WORDS = `
  cluster config create delete exec image info init launch list ls network operation pause freeze profile project query rename restart
  resume unfreeze rm run snapshot start stop storage version warning __complete __completeNoDesc
`.split(/\s+/);
const LOADED =
  /\/(?:completion\/answer|commands\/(?:cluster\/cluster|config\/config|image\/image|info|info-resources|info-secrets|instance\/(?:create|delete|exec|list|rename|run|state-change)|network\/network|operation|profile\/profile|project|query|snapshot|storage\/storage|version|warning))\.ts$/;
/**
 * The modules of Node that have a substitute under QuickJS.
 * @type {Record<string, string>}
 */
const NODE = {
  'node:events': 'quick/node-events.ts',
  'node:fs': 'quick/node-fs.ts',
  'node:path': 'quick/node-path.ts',
  'node:tty': 'quick/node-tty.ts',
};
/**
 * Our own modules that have a substitute under QuickJS.
 * @type {Record<string, string>}
 */
const REPLACED = {
  '@incus/client/unix-transport.js': 'quick/transport.ts',
  './socket-copy.js': 'quick/socket-copy.ts',
  './websocket.js': 'quick/websocket.ts',
};

const quickjs = process.env.QUICKJS ?? installIfAvailable('quickjs', console.error);
if (quickjs === undefined) {
  console.log('build: no QuickJS, so every command starts Node. To use your own, set QUICKJS=DIRECTORY');
  for (const name of ['incus-quick', 'incus-quick.code']) rmSync(join(dist, name), { force: true });
} else {
  const fresh = mkdtempSync(join(dist, 'quick-'));
  try {
    const program = join(fresh, 'incus-quick');
    compileProgram(quickjs, program);
    await bundle(join(fresh, 'incus-quick.js'));
    execFileSync(program, ['--compile', join(fresh, 'incus-quick.js'), join(fresh, 'incus-quick.code')], { stdio: 'inherit' });
    // Bytecode runs only in the program that compiled it, so the old program is removed first.
    rmSync(join(dist, 'incus-quick'), { force: true });
    for (const name of ['incus-quick.code', 'incus-quick']) renameSync(join(fresh, name), join(dist, name));
  } finally {
    rmSync(fresh, { recursive: true, force: true });
  }
}

/** @param {string} quickjs @param {string} target */
function compileProgram(quickjs, target) {
  const flags = ['-std=gnu11', '-Wall', '-Wextra', '-Werror', '-Wl,--strip-debug', `-DWORDS=" ${WORDS.join(' ')} "`];
  // Its header declares constants that not every program uses.
  const include = ['-isystem', join(quickjs, 'include')];
  const library = join(quickjs, 'lib/quickjs/libquickjs.a');
  execFileSync(
    process.env.CC ?? 'cc',
    [
      ...flags,
      ...hardeningFlags(),
      ...STATIC_PIE,
      ...include,
      '-o',
      target,
      join(root, 'apps/incus/native/quick.c'),
      library,
      '-lm',
      '-pthread',
    ],
    {
      stdio: 'inherit',
    },
  );
}

/** @param {string} outfile */
async function bundle(outfile) {
  const { metafile } = await build({
    metafile: true,
    absWorkingDir: root,
    entryPoints: [join(source, 'quick/main.ts')],
    outfile,
    bundle: true,
    platform: 'neutral',
    mainFields: ['module', 'main'],
    target: 'es2025',
    format: 'iife',
    conditions: ['source', 'import'],
    minify: true,
    legalComments: 'none',
    logLevel: 'warning',
    plugins: [{ name: 'quick', setup: replaceModules }],
  });
  recordContents('quick', bundledFiles(metafile));
}

/**
 * Modules that are neither bundled nor replaced call `needNode` when they are used.
 * @param {import('esbuild').PluginBuild} plugin
 */
function replaceModules(plugin) {
  plugin.onResolve({ filter: /./ }, async ({ path, kind, importer, resolveDir, pluginData }) => {
    if (pluginData === 'resolved') return undefined;
    const replacement = importer.includes('/src/quick/') ? undefined : REPLACED[path];
    if (replacement !== undefined) return { path: join(source, replacement) };
    if (path.startsWith('node:')) return { path, namespace: 'node' };
    if (kind !== 'dynamic-import') return undefined;
    const found = await plugin.resolve(path, { kind, importer, resolveDir, pluginData: 'resolved' });
    return LOADED.test(found.path) ? found : { path, namespace: 'node' };
  });
  plugin.onLoad({ filter: /./, namespace: 'node' }, ({ path }) => {
    const own = NODE[path] === undefined ? '{}' : `require(${JSON.stringify(join(source, NODE[path]))})`;
    // Named imports are looked up when they are used, and then here. Classes may be extended while nothing runs yet.
    const contents = `const { needNode } = require(${JSON.stringify(join(source, 'quick/host.ts'))});
const need = (name) => needNode(${JSON.stringify(path)} + ' ' + name);
const missing = (name) => (/^[A-Z]/.test(name) ? class { constructor() { need(name); } } : need(name));
const find = (_, name) => (typeof name === 'string' && name !== 'then' && name !== '__esModule' ? missing(name) : undefined);
module.exports = Object.assign(Object.create(new Proxy({}, { get: find })), ${own});`;
    return { contents, loader: 'js', resolveDir: source };
  });
}
