/** `npm run dev`: builds, runs the daemon on the fake drivers in a directory of its own, and does both again when a source changes. */
import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, watch } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '../..');
const dir = process.env.INCUS_DIR ?? join(root, '.build/dev');
const real = process.argv.includes('--real');
/** @type {import('node:child_process').ChildProcess | undefined} */
let daemon;
/** @type {NodeJS.Timeout | undefined} */
let timer;

function restart() {
  const { status } = spawnSync(process.execPath, ['node_modules/typescript/bin/tsc', '-b', 'apps/incusd'], { cwd: root, stdio: 'inherit' });
  if (status !== 0) return;
  const start = () => {
    daemon = spawn(process.execPath, ['--enable-source-maps', 'apps/incusd/dist/main.js', '--verbose', ...(real ? [] : ['--fake'])], {
      cwd: root,
      stdio: 'inherit',
      env: { ...process.env, INCUS_DIR: dir },
    });
  };
  if (daemon === undefined || daemon.exitCode !== null || daemon.signalCode !== null) return start();
  daemon.once('exit', start);
  daemon.kill('SIGTERM');
}

mkdirSync(dir, { recursive: true });
console.log(`INCUS_DIR=${dir}${real ? '' : ' (fake drivers; --real for containers)'}`);
restart();
for (const folder of ['apps/incusd/src', 'libs']) {
  watch(join(root, folder), { recursive: true }, (_event, name) => {
    if (name === null || !name.endsWith('.ts') || name.endsWith('.test.ts') || name.includes('dist/')) return;
    clearTimeout(timer);
    timer = setTimeout(restart, 200);
  });
}
process.on('SIGINT', () => {
  daemon?.kill('SIGTERM');
  process.exit(0);
});
