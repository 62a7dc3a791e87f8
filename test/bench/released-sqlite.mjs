import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../../tools/test/place.mjs';

const SQLITE = 'node_modules/better-sqlite3/build/Release/better_sqlite3.node';

/** A release may have been built for a different Node. This process needs a mount namespace of its own. @param {string} released */
export function useOurSqlite(released) {
  execFileSync('mount', ['--no-mtab', '--bind', join(root, SQLITE), join(released, SQLITE)]);
  process.once('exit', () => execFileSync('umount', ['--no-mtab', '--lazy', join(released, SQLITE)]));
}
