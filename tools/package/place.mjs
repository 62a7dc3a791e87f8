import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';

/** The top of the repository. */
export const root = join(import.meta.dirname, '../..');

/**
 * @param {string} folder A package, laid out as it is installed.
 * @param {string} out The directory for the tarball.
 * @returns The path of the tarball.
 */
export function packNpm(folder, out) {
  mkdirSync(out, { recursive: true });
  const packed = execFileSync('npm', ['pack', '--json', '--loglevel=error', '--pack-destination', out], { cwd: folder, encoding: 'utf8' });
  return join(out, JSON.parse(packed)[0].filename);
}
