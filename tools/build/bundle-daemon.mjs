/**
 * Bundles the compiled daemon to one file: it starts in half the time, for Node spends most of a start on opening
 * small files. Works on tsc's output because esbuild does not emit the decorator metadata injection needs.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { build } from 'esbuild';
import { asAscii } from './ascii.mjs';
import { bundledFiles, recordContents } from './contents.mjs';
import { makeCodeCaches } from './daemon-caches.mjs';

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
  [`${dist}/monitoring/notifications/channels/smtp.js`]: `${dist}/incusd-smtp.cjs`,
  // The process that serves buckets.
  [`${dist}/storage/buckets/s3/main.js`]: `${dist}/incusd-s3.cjs`,
  // The process that renews the lease without the daemon.
  [`${dist}/protection/healing/deputy/main.js`]: `${dist}/incusd-deputy.cjs`,
  // The process that parses the files of other hypervisors.
  'libs/drivers/dist/image/parsers/main.js': `${dist}/incusd-parsers.cjs`,
  // The process that resolves and dials what egress lists allow.
  'libs/drivers/dist/network/egress/resolver/main.js': `${dist}/incusd-resolver.cjs`,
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
    target: 'node26',
    external,
    metafile: true,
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
  writeFileSync(outfile, asAscii(readFileSync(outfile, 'utf8')));
}
recordContents('daemon', files);
await makeCodeCaches(dist);
