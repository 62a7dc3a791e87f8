import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';

/** The top of the repository. */
export const root = join(import.meta.dirname, '../..');

/**
 * @param {string} folder A package, laid out as it is installed.
 * @param {string} out The directory for the tarball.
 * @param {import('./components.mjs').Component[]} components The third-party software inside.
 * @returns {import('./sbom.mjs').Artifact}
 */
export function packNpm(folder, out, components) {
  mkdirSync(out, { recursive: true });
  const packed = execFileSync('npm', ['pack', '--json', '--loglevel=error', '--pack-destination', out], { cwd: folder, encoding: 'utf8' });
  const [{ filename, name, version }] = JSON.parse(packed);
  return { file: join(out, filename), name, version, components };
}
