/** Downloads pinned archives. No caller gets a file whose checksum was not verified. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, renameSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { hasProgram } from '../has-program.mjs';
import { CACHE, withScratch } from './cache.mjs';
import { verify } from './pins.mjs';

/** @import { Archive } from './pins.mjs' */

export const CONDA_FORGE = 'https://conda.anaconda.org/conda-forge';
const MIRROR = process.env.INCUS_CONDA_MIRROR;

/** This host cannot download or unpack an archive. A wrong checksum is a different error, which no caller may ignore. */
export class UnavailableError extends Error {}

/** @param {Archive} archive */
export const condaUrl = ({ file }) => `${MIRROR || CONDA_FORGE}/${file}`;

/** @param {Archive} archive @returns Its path in the cache. */
export function download(archive) {
  const path = join(CACHE, 'archives', archive.file);
  if (existsSync(path)) {
    verify(path, archive);
    return path;
  }
  console.error(`Downloading ${archive.name} ${archive.version}`);
  mkdirSync(dirname(path), { recursive: true });
  withScratch((work) => {
    const [program, ...args] = commandFor(archive, work);
    const env = { NODE_USE_ENV_PROXY: '1', ...process.env, CONDA_PKGS_DIRS: work };
    const { status, stderr, error } = spawnSync(program, args, { cwd: work, env, encoding: 'utf8' });
    const file = readdirSync(work, { recursive: true, encoding: 'utf8' }).find((name) => basename(name) === basename(path));
    if (status !== 0 || file === undefined) {
      const cause = error?.message ?? stderr.trim();
      throw new UnavailableError(`Could not download "${archive.file}": ${cause}\nCheck the network, or copy the file to ${path}`);
    }
    verify(join(work, file), archive);
    renameSync(join(work, file), path);
  });
  return path;
}

/**
 * Prefers the registry's own client, which knows the host's proxy and CA settings.
 * @param {Archive} archive @param {string} work
 * @returns {[string, ...string[]]}
 */
function commandFor(archive, work) {
  if (archive.source === 'npm')
    return ['npm', 'pack', '--loglevel=error', '--pack-destination', work, `${archive.name}@${archive.version}`];
  if (!MIRROR && hasProgram('micromamba'))
    return ['micromamba', 'create', '--yes', '--quiet', '--download-only', '--prefix', join(work, 'prefix'), condaUrl(archive)];
  return [process.execPath, join(import.meta.dirname, 'get.mjs'), condaUrl(archive), basename(archive.file)];
}
