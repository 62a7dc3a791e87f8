/**
 * `npm run build`: compiles everything, builds the native helper, and bundles daemon and command line to one file each.
 * `--no-bundle` leaves the bundles out: for tests that load the compiled files.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { updateModules } from './modules.mjs';

const root = join(import.meta.dirname, '../..');
const node = process.execPath;

function step(name, argv) {
  const started = Date.now();
  const { status } = spawnSync(argv[0], argv.slice(1), { cwd: root, stdio: 'inherit' });
  if (status !== 0) {
    console.error(`build: ${name} failed`);
    process.exit(status ?? 1);
  }
  console.log(`build: ${name} ${((Date.now() - started) / 1000).toFixed(1)} s`);
}

if (!updateModules(root)) process.exit(1);
step('types and code', [node, 'node_modules/typescript/bin/tsc', '-b', 'apps/incusd', 'apps/incus', 'apps/lxd-to-incus']);
step('native helper', [node, 'tools/build/native.mjs']);
if (!process.argv.includes('--no-bundle')) {
  step('command line', [node, 'tools/build/bundle-cli.mjs']);
  step('commands without Node', [node, 'tools/build/bundle-quick.mjs']);
  step('daemon', [node, 'tools/build/bundle-daemon.mjs']);
}
