/** Builds the web console into `apps/console/dist/site`, with a Brotli and a gzip copy of each text file for the daemon to serve. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';
import { build } from 'vite';
import { recordContents } from './contents.mjs';

const root = join(import.meta.dirname, '../..');
const site = join(root, 'apps/console/dist/site');
/** Level 11 saves 8 % more and takes ten times as long. */
const BROTLI = { params: { [constants.BROTLI_PARAM_QUALITY]: 9 } };

const result = await build({
  configFile: false,
  root: join(root, 'apps/console'),
  base: '/ui/',
  logLevel: 'warn',
  resolve: { alias: [{ find: /^@incus\/([a-z]+)\/(.+)\.js$/, replacement: join(root, 'libs/$1/src/$2.ts') }] },
  build: {
    outDir: site,
    emptyOutDir: true,
    target: 'es2025',
    // The content security policy allows no fonts in `data:` URLs.
    assetsInlineLimit: 0,
    // A style sheet that fails to load with a script is never fetched again.
    cssCodeSplit: false,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 800,
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
const sources = [result]
  .flat()
  .flatMap((one) => ('output' in one ? one.output : []))
  .flatMap((file) => (file.type === 'chunk' ? file.moduleIds : file.originalFileNames))
  // Modules that the bundler has generated.
  .filter((id) => !id.startsWith('\0'));
recordContents(
  'console',
  sources.map((path) => resolve(root, 'apps/console', path)),
);

for (const name of readdirSync(site, { recursive: true, encoding: 'utf8' }).filter((path) => /\.(html|js|css|svg)$/.test(path))) {
  const content = readFileSync(join(site, name));
  writeFileSync(join(site, `${name}.br`), brotliCompressSync(content, BROTLI));
  writeFileSync(join(site, `${name}.gz`), gzipSync(content, { level: 9 }));
}
