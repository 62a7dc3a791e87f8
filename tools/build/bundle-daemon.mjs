/**
 * Bundles the compiled daemon to one file: it starts in half the time, for Node spends most of a start on opening
 * small files. Works on tsc's output because esbuild does not emit the decorator metadata injection needs.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { build } from 'esbuild';
import { asAscii } from './ascii.mjs';
import { bundledFiles, recordContents } from './contents.mjs';
import { LAUNCHED, makeCodeCaches } from './daemon-caches.mjs';

/** Loaded by name at run time, or never: parts of the frameworks we do not use and native add-ons. */
const external = [
  'better-sqlite3',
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
 * Leaves out code that the frameworks load at every start and never run: TypeORM's drivers for other databases and Zod's translations.
 * They are a sixth of the daemon.
 * @type {import('esbuild').Plugin}
 */
const unused = {
  name: 'unused',
  setup(plugin) {
    const drivers =
      'aurora-mysql|aurora-postgres|capacitor|cockroachdb|cordova|expo|mongodb|mysql|nativescript|oracle|postgres|react-native|sap|spanner|sqljs|sqlserver';
    plugin.onLoad({ filter: new RegExp(`/typeorm/driver/(${drivers})/[^/]+\\.js$`) }, () => ({
      contents: "module.exports = new Proxy({}, { get: (_, name) => name === '__esModule' || class {} });",
    }));
    plugin.onLoad({ filter: /\/zod\/v4\/locales\/index\.js$/ }, () => ({
      contents: "export { default as en } from './en.js';",
      resolveDir: 'node_modules/zod/v4/locales',
    }));
  },
};

/**
 * Patches away work that the frameworks do at load time or for each of 300 routes, which saves a tenth of the start time. If an updated
 * library lacks the patched line, the build fails.
 * @type {import('esbuild').Plugin}
 */
const deferred = {
  name: 'deferred',
  setup(plugin) {
    /** @param {RegExp} filter @param {...[from: string, to: string]} patches */
    const replace = (filter, ...patches) =>
      plugin.onLoad({ filter }, ({ path }) => {
        const code = readFileSync(path, 'utf8');
        const missing = patches.filter(([from]) => !code.includes(from));
        return {
          contents: patches.reduce((patched, [from, to]) => patched.replace(from, () => to), code),
          errors: missing.map(([from]) => ({ text: `${path} has no "${from}": update or remove its patch` })),
        };
      });
    // Compiles a function for each piece of a path. Longer pieces are compared as strings.
    replace(/\/find-my-way\/lib\/node\.js$/, ['prefix.length >= LONG_PREFIX_MIN_LENGTH', 'prefix.length > 1']);
    // Compiles two functions for each route. Each is compiled at its first call instead.
    replace(
      /\/find-my-way\/lib\/handler-storage\.js$/,
      [
        '_createParamsObject: this._compileCreateParamsObject(params)',
        '_createParamsObject: (...values) => (handlerObject._createParamsObject = this._compileCreateParamsObject(params))(...values)',
      ],
      [
        'this._compileGetHandlerMatchingConstraints(constrainer, constraints)',
        `this._getHandlerMatchingConstraints = (derived) => {
          this._compileGetHandlerMatchingConstraints(constrainer, constraints);
          return this._getHandlerMatchingConstraints(derived);
        }`,
      ],
    );
    // Collects the parameters, guards and filters of each route. The first request of the route does it instead.
    replace(/\/@nestjs\/core\/router\/router-explorer\.js$/, [
      ': this.createCallbackProxy(instance, targetCallback, methodName, moduleKey, requestMethod, STATIC_CONTEXT, instanceWrapper.id);',
      `: ((made) => (request, response, next) =>
          (made ??= this.createCallbackProxy(instance, targetCallback, methodName, moduleKey, requestMethod, STATIC_CONTEXT, instanceWrapper.id))(request, response, next))();`,
    ]);
    // Loads tables of languages, for a logger that is not used.
    replace(/\/@nestjs\/common\/services\/console-logger\.service\.js$/, [
      'const dateTimeFormatter = new Intl.DateTimeFormat(undefined, {',
      'const dateTimeFormatter = ((options) => ({ format: (date) => new Intl.DateTimeFormat(undefined, options).format(date) }))({',
    ]);
  },
};

const dist = 'apps/incusd/dist';
/** The launcher, the daemon it loads, and the code of its threads: consensus, and long documents. */
const ENTRIES = {
  [`${dist}/launcher.js`]: `${dist}/incusd.cjs`,
  [`${dist}/main.js`]: `${dist}/incusd-main.cjs`,
  'libs/cluster/dist/runtime/worker/main.js': `${dist}/incusd-raft.cjs`,
  'libs/drivers/dist/documents/thread.js': `${dist}/incusd-documents.cjs`,
  // Loaded only by members whose log is in etcd.
  'libs/cluster/dist/etcd/grpc-etcd.js': `${dist}/incusd-etcd.cjs`,
  // Loaded at the first use of a passkey.
  [`${dist}/identity/browser/webauthn.js`]: `${dist}/incusd-webauthn.cjs`,
  // Loaded for the first e-mail.
  [`${dist}/notifications/channels/smtp.js`]: `${dist}/incusd-smtp.cjs`,
  // The process that serves buckets.
  [`${dist}/buckets/s3/main.js`]: `${dist}/incusd-s3.cjs`,
  // Beside the daemon, whose threads and native add-ons it uses.
  'apps/lxd-to-incus/dist/main.js': `${dist}/lxd-to-incus.cjs`,
};

const files = [];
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
    metafile: true,
    plugins: [unused, deferred],
    define: { 'import.meta.url': '__bundleUrl', 'import.meta.dirname': '__dirname' },
    // No source map: reading one of this size for a single stack trace would cost the daemon 150 MiB for good.
    sourcemap: false,
    legalComments: 'none',
    minifySyntax: true,
    // V8 keeps the source as long as the daemon runs: whitespace costs memory.
    minifyWhitespace: true,
    lineLimit: 160,
    logLevel: 'warning',
    banner: { js: "const __bundleUrl = require('node:url').pathToFileURL(__filename).href;" },
  });
  files.push(...bundledFiles(result.metafile));
  for (const warning of result.warnings) console.warn(warning.text);
  const code = asAscii(readFileSync(outfile, 'utf8'));
  // The module wrapper is added here, so that the launcher need not copy six megabytes at each start.
  const isLaunched = LAUNCHED.some((name) => outfile === `${dist}/${name}.cjs`);
  writeFileSync(outfile, isLaunched ? `(function (exports, require, module, __filename, __dirname) {${code}\n})` : code);
}
recordContents('daemon', files);
await makeCodeCaches(dist);
