/**
 * Bundles the compiled daemon to one file: it starts in half the time, for Node spends most of a start on opening
 * small files. Works on tsc's output because esbuild does not emit the decorator metadata injection needs.
 */
import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { build } from 'esbuild';
import { asAscii } from './ascii.mjs';

/** Loaded by name at run time, or never: parts of the frameworks we do not use and native add-ons. */
const external = [
  'better-sqlite3',
  'node-pty',
  'koffi',
  '@nestjs/microservices',
  '@nestjs/websockets',
  '@nestjs/platform-express',
  '@nestjs/platform-socket.io',
  'class-transformer',
  'class-validator',
  '@fastify/multipart',
  '@fastify/static',
  '@fastify/view',
  'react-native-sqlite-storage',
  'mongodb',
  'mysql',
  'mysql2',
  'pg',
  'pg-native',
  'pg-query-stream',
  'oracledb',
  'redis',
  'ioredis',
  'sql.js',
  'sqlite3',
  'hdb-pool',
  '@sap/hana-client',
  '@sap/hana-client/extension/Stream',
  'mssql',
  'typeorm-aurora-data-api-driver',
  '@google-cloud/spanner',
  'expo-sqlite',
  'libsql',
  'pino-pretty',
];

/**
 * Left out because nothing gets there, while the frameworks load it at every start: TypeORM's drivers of other databases and Zod's
 * texts in other languages. A sixth of the daemon.
 */
const unused = {
  name: 'unused',
  setup({ onLoad }) {
    const drivers =
      'aurora-mysql|aurora-postgres|capacitor|cockroachdb|cordova|expo|mongodb|mysql|nativescript|oracle|postgres|react-native|sap|spanner|sqljs|sqlserver';
    onLoad({ filter: new RegExp(`/typeorm/driver/(${drivers})/[^/]+\\.js$`) }, () => ({
      contents: "module.exports = new Proxy({}, { get: (_, name) => name === '__esModule' || class {} });",
    }));
    onLoad({ filter: /\/zod\/v4\/locales\/index\.js$/ }, () => ({
      contents: "export { default as en } from './en.js';",
      resolveDir: 'node_modules/zod/v4/locales',
    }));
  },
};

/**
 * What the frameworks do while they load, or for each of 300 routes, that can wait or is not needed: a tenth of a start. A library that
 * was updated and lacks such a line is bundled as it is, with a warning.
 */
const deferred = {
  name: 'deferred',
  setup({ onLoad }) {
    const replace = (filter, from, to) =>
      onLoad({ filter }, ({ path }) => {
        const code = readFileSync(path, 'utf8');
        if (!code.includes(from)) return { contents: code, warnings: [{ text: `the daemon starts slower: ${path} has no "${from}"` }] };
        return { contents: code.replace(from, () => to) };
      });
    // Compiles a function for each piece of a path. Longer pieces are compared as strings.
    replace(/\/find-my-way\/lib\/node\.js$/, 'prefix.length >= LONG_PREFIX_MIN_LENGTH', 'prefix.length > 1');
    // Loads tables of languages, for a logger that is not used.
    replace(
      /\/@nestjs\/common\/services\/console-logger\.service\.js$/,
      'const dateTimeFormatter = new Intl.DateTimeFormat(undefined, {',
      'const dateTimeFormatter = ((options) => ({ format: (date) => new Intl.DateTimeFormat(undefined, options).format(date) }))({',
    );
  },
};

const dist = 'apps/incusd/dist';
/** The launcher, the daemon it loads, and the code of its threads: consensus, and long documents. */
const ENTRIES = {
  [`${dist}/launcher.js`]: `${dist}/incusd.cjs`,
  [`${dist}/main.js`]: `${dist}/incusd-main.cjs`,
  'libs/cluster/dist/runtime/worker/main.js': `${dist}/incusd-raft.cjs`,
  'libs/drivers/dist/documents/thread.js': `${dist}/incusd-documents.cjs`,
  // Beside the daemon, whose threads and native add-ons it uses.
  'apps/lxd-to-incus/dist/main.js': `${dist}/lxd-to-incus.cjs`,
};

for (const [entry, outfile] of Object.entries(ENTRIES)) {
  const result = await build({
    entryPoints: [entry],
    outfile,
    bundle: true,
    platform: 'node',
    // Scripts, not modules: they start without the loader of modules, and V8 can keep them compiled.
    format: 'cjs',
    target: 'node20',
    external,
    plugins: [unused, deferred],
    define: { 'import.meta.url': '__bundleUrl', 'import.meta.dirname': '__dirname' },
    // No source map: reading one of this size for a single stack trace would cost the daemon 150 MiB for good.
    sourcemap: false,
    legalComments: 'none',
    minifySyntax: true,
    // V8 keeps the source as long as the daemon runs: blanks in it are memory.
    minifyWhitespace: true,
    lineLimit: 160,
    logLevel: 'warning',
    banner: { js: "const __bundleUrl = require('node:url').pathToFileURL(__filename).href;" },
  });
  for (const warning of result.warnings) console.warn(warning.text);
  const code = asAscii(readFileSync(outfile, 'utf8'));
  // What the launcher loads is a function, as Node makes of every module: it need not put six megabytes together at each start.
  const isLaunched = entry.endsWith('/main.js') && entry.startsWith(dist);
  writeFileSync(outfile, isLaunched ? `(function (exports, require, module, __filename, __dirname) {${code}\n})` : code);
}
await keepCompiled();

/**
 * Lets the daemon start once, on fake drivers in a folder of its own, and keeps what V8 compiled for that. V8 uses it only under
 * the same flags, so they are taken from `bin/incusd`. That it cannot be made is no reason to fail: it saves time only.
 */
async function keepCompiled() {
  const folder = mkdtempSync(join(tmpdir(), 'incusd-'));
  const log = join(folder, 'log');
  // The daemon leaves the folder it is started in.
  const made = resolve(dist, 'incusd-main.cache.new');
  const flags = /^exec "\$node" (.*?) "\$main"/m.exec(readFileSync('bin/incusd', 'utf8'))[1].split(' ');
  const daemon = spawn(process.execPath, [...flags, `${dist}/incusd.cjs`, '--fake', '--verbose', '--logfile', log], {
    env: { ...process.env, INCUS_DIR: join(folder, 'state'), INCUSD_CODE_CACHE: made },
    stdio: 'ignore',
  });
  const ended = new Promise((resolve) => daemon.once('exit', resolve));
  try {
    const deadline = Date.now() + 30_000;
    while (daemon.exitCode === null && Date.now() < deadline && !(existsSync(log) && readFileSync(log, 'utf8').includes('"ready"')))
      await pause(20);
    daemon.kill('SIGTERM');
    await Promise.race([ended, pause(10_000, undefined, { ref: false })]);
    if (existsSync(made)) renameSync(made, `${dist}/incusd-main.cache`);
    else console.warn('build: the daemon could not be started to keep what is compiled; it will start slower');
  } finally {
    daemon.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  }
}
