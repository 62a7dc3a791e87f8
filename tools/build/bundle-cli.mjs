/**
 * Bundles the command line into a file that starts fast, with what V8 compiled of it beside. Bundles from the TypeScript sources
 * (the `source` condition of our packages), so that it needs no compiler run before it.
 */
import { chmodSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { asAscii } from './ascii.mjs';
import { makeClientCache } from './client-cache.mjs';
import { bundledFiles, recordContents } from './contents.mjs';

const root = join(import.meta.dirname, '../..');
const dist = join(root, 'apps/incus/dist');
/** The new files are renamed into place at the end, because the old ones may be running. */
const fresh = mkdtempSync(join(dist, 'new-'));
try {
  recordContents('cli', [...(await bundle('main', 'incus-main.cjs')), ...(await bundle('launcher', 'incus.cjs'))]);
  chmodSync(join(fresh, 'incus.cjs'), 0o755);
  await makeClientCache(fresh);
  for (const name of ['incus-main.cjs', 'incus-main.cache', 'incus.cjs']) renameSync(join(fresh, name), join(dist, name));
} finally {
  rmSync(fresh, { recursive: true, force: true });
}

/**
 * ssh2 tries to load two optional native addons, and uses Node's crypto if that throws. They exist only where npm could compile
 * them, and the bundle must run on every platform.
 *
 * @param {import('esbuild').PluginBuild} plugin
 */
function omitAddons(plugin) {
  plugin.onResolve({ filter: /^cpu-features$|\/sshcrypto\.node$/ }, ({ path }) => ({ path, namespace: 'omitted' }));
  plugin.onLoad({ filter: /./, namespace: 'omitted' }, () => ({ contents: "throw new Error('Native addons are not bundled');" }));
}

/** @param {string} entry @param {string} name */
async function bundle(entry, name) {
  const outfile = join(fresh, name);
  const result = await build({
    absWorkingDir: root,
    entryPoints: [`apps/incus/src/${entry}.ts`],
    outfile,
    bundle: true,
    platform: 'node',
    target: 'node26',
    // CommonJS: its loader is a few milliseconds faster than the one for modules.
    format: 'cjs',
    conditions: ['source'],
    define: { 'import.meta.dirname': '__dirname' },
    // Less to read and to compile at every start.
    minify: true,
    legalComments: 'none',
    metafile: true,
    plugins: [{ name: 'no-addons', setup: omitAddons }],
    logLevel: 'warning',
  });
  const inputs = Object.values(result.metafile.outputs).flatMap((output) => Object.keys(output.inputs));
  const unwanted = inputs.filter((input) => /node_modules\/zod\//.test(input));
  if (unwanted.length > 0) throw new Error(`the command line must not load zod: ${unwanted[0]}`);
  writeFileSync(outfile, asAscii(readFileSync(outfile, 'utf8')));
  return bundledFiles(result.metafile);
}
