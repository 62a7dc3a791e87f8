import { spawn } from 'node:child_process';
import { mkdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build } from 'esbuild';

const root = join(import.meta.dirname, '../..');

/**
 * Our scripts need no compiler, and find files beside themselves.
 * @type {import('esbuild').Plugin}
 */
const SCRIPTS_IN_PLACE = {
  name: 'scripts in place',
  setup(bundler) {
    bundler.onResolve({ filter: /^\..*\.mjs$/ }, ({ path, resolveDir }) =>
      resolveDir.includes('/node_modules/') ? undefined : { path: join(resolveDir, path), external: true },
    );
  },
};

/**
 * Bundles a program from its sources, and runs it with the arguments of this process.
 * @param {string} entry
 */
export async function runBundled(entry) {
  const folder = join(root, '.build', 'harness');
  mkdirSync(folder, { recursive: true });
  // Inside the tree, where packages are found, and two directories deep, like its sources.
  const outfile = join(folder, `${basename(entry, '.ts')}-${process.pid}.mjs`);
  try {
    await build({
      entryPoints: [join(root, entry)],
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      target: 'node26',
      conditions: ['source'],
      external: ['esbuild', 'ws', 'better-sqlite3', 'typeorm', '@grpc/grpc-js', 'oidc-provider', 'playwright-core'],
      plugins: [SCRIPTS_IN_PLACE],
      logLevel: 'error',
    });
    const child = spawn(process.execPath, [outfile, ...process.argv.slice(2)], { stdio: 'inherit', cwd: root });
    // The child cleans up on these signals, and this process waits for it.
    for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM'])) process.on(signal, () => child.kill(signal));
    process.exitCode = await new Promise((resolve) => child.once('exit', (code) => resolve(code ?? 1)));
  } finally {
    rmSync(outfile, { force: true });
  }
}
