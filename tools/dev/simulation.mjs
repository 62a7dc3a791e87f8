/** `npm run sim -- [--store|--disk|--machines] --seed N --steps M [--seeds COUNT]`: bundles a simulation from its sources and runs it. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';

const root = join(import.meta.dirname, '../..');
// Inside the checkout: packages with native parts are not bundled, and have to be found from there.
mkdirSync(join(root, '.build'), { recursive: true });
const folder = mkdtempSync(join(root, '.build/sim-'));
const kind = ['store', 'disk', 'machines'].find((name) => process.argv.includes(`--${name}`)) ?? '.';
try {
  const outfile = join(folder, 'sim.mjs');
  await build({
    entryPoints: [join(root, 'test/simulation', kind, 'main.ts')],
    outfile,
    bundle: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    sourcemap: 'inline',
    sourcesContent: false,
    conditions: ['source'],
    external: ['better-sqlite3', 'typeorm'],
    logLevel: 'error',
  });
  const flags = ['--enable-source-maps', '--max-semi-space-size=64'];
  const { status } = spawnSync(process.execPath, [...flags, outfile, ...process.argv.slice(2)], { stdio: 'inherit' });
  process.exitCode = status ?? 1;
} finally {
  rmSync(folder, { recursive: true, force: true });
}
