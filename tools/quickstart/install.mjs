/** Prepares what the daemon needs: Debian packages, restic, npm packages and a current build. */
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { BUILD_PACKAGES, ensurePackages, ensureSubordinateIds, RUN_PACKAGES } from '../debian.mjs';
import { fetchRestic, isNewEnough, RESTIC_MIN } from '../restic.mjs';
import { ROOT, run, say, SHOW_OUTPUT } from './command.mjs';

/** @param {import('./place.mjs').Place} place */
export function install({ isReal }) {
  if (isReal) {
    ensurePackages([...BUILD_PACKAGES, ...RUN_PACKAGES], say);
    ensureSubordinateIds(say);
  }
  if (![process.env.INCUS_RESTIC || 'restic', 'restic'].some(isNewEnough) && !fetchRestic(say))
    say(`Backups need restic ${RESTIC_MIN} or newer: install it, or set INCUS_RESTIC to its path. Everything else works without it`);
  const lock = readFileSync(join(ROOT, 'package-lock.json'), 'utf8');
  const stamp = join(ROOT, 'node_modules/.quickstart-lock');
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === lock) return;
  say('Installing npm packages');
  run('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { stdio: SHOW_OUTPUT });
  writeFileSync(stamp, lock);
}

export function build() {
  const bundle = join(ROOT, 'apps/incusd/dist/incusd.cjs');
  const newest = run('git', ['log', '-1', '--format=%ct'], { mayFail: true }).stdout;
  const dirty = run('git', ['status', '--porcelain', '--', 'apps', 'libs', 'tools/build'], { mayFail: true }).stdout !== '';
  if (existsSync(bundle) && !dirty && statSync(bundle).mtimeMs / 1000 > Number(newest)) return;
  say('Building');
  run('npm', ['run', '--silent', 'build'], { stdio: SHOW_OUTPUT });
}
