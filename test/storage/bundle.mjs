import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';

const root = join(import.meta.dirname, '../..');

/** Substitutes for Node's modules, and the source files that get them. */
const MORTAL = {
  'node:child_process': { file: 'mortal-spawn.ts', users: ['host/programs/process.ts'] },
  'node:fs/promises': { file: 'mortal-fs-promises.ts', users: ['host/lanes/steps.ts', 'host/lanes/file-handle.ts'] },
};

/**
 * Bundles the suite from its current sources into one file.
 * @param {string} outfile
 */
export async function bundleSuite(outfile) {
  await mkdir(dirname(outfile), { recursive: true });
  /** @type {import('esbuild').Plugin} */
  const ours = {
    name: 'ours from their sources',
    setup: (plugin) =>
      plugin.onResolve({ filter: /^@incus\// }, ({ path }) => {
        return { path: join(root, path.replace(/^@incus\/([a-z]+)\/(.*)\.js$/, 'libs/$1/src/$2.ts')) };
      }),
  };
  /** @type {import('esbuild').Plugin} */
  const mortal = {
    name: 'drivers that can be killed',
    setup: (plugin) => {
      for (const [module, { file, users }] of Object.entries(MORTAL))
        plugin.onResolve({ filter: new RegExp(`^${module}$`) }, ({ importer }) =>
          users.some((user) => importer.endsWith(`libs/drivers/src/${user}`)) ? { path: join(import.meta.dirname, file) } : undefined,
        );
    },
  };
  await build({
    entryPoints: [join(root, 'test/storage/main.ts')],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    plugins: [ours, mortal],
    inject: [join(import.meta.dirname, 'mortal-timers.ts')],
    external: ['koffi'],
    banner: { js: "import { createRequire as requireOf } from 'node:module'; const require = requireOf(import.meta.url);" },
    logLevel: 'error',
  });
}

if (process.argv[1] === import.meta.filename) {
  const [outfile] = process.argv.slice(2);
  if (outfile === undefined) throw new Error('usage: bundle.mjs OUTFILE');
  await bundleSuite(outfile);
}
