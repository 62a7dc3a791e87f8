/**
 * `node tools/restic.mjs`: puts the pinned restic beside `incus-sidecar`, where the daemon looks for it. Debian 12 and Ubuntu 24.04
 * have older ones than backups need. The quickstart, the tests and the packages call this. Needs no root.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDebian, unpack } from './debian.mjs';
import { installIfAvailable, licencesOf } from './downloads/install.mjs';
import { findPin } from './downloads/pins.mjs';

const BUILD = join(import.meta.dirname, '../.build');
export const RESTIC = join(BUILD, 'native/restic');
/** Its licence, and where its sources are. */
export const RESTIC_COPYRIGHT = join(BUILD, 'native/restic.copyright');
export const RESTIC_MIN = '0.17.2';

/** @param {string} program */
export function isNewEnough(program) {
  const version = /^restic (\d+\.\d+\.\d+)/.exec(spawnSync(program, ['version'], { encoding: 'utf8' }).stdout ?? '')?.[1];
  return version !== undefined && version.localeCompare(RESTIC_MIN, 'en', { numeric: true }) >= 0;
}

/**
 * @param {import('./debian.mjs').Say} say
 * @returns {boolean} Whether {@link RESTIC} is there now.
 */
export function fetchRestic(say) {
  if (findPin('restic') === undefined) return fetchFromDebian(say);
  const directory = installIfAvailable('restic', say);
  if (directory === undefined) return false;
  const program = join(directory, 'bin/restic');
  if (existsSync(RESTIC_COPYRIGHT) && existsSync(RESTIC) && readFileSync(RESTIC).equals(readFileSync(program))) return true;
  mkdirSync(join(BUILD, 'native'), { recursive: true });
  writeFileSync(RESTIC_COPYRIGHT, licencesOf('restic'));
  // A daemon may be running the old one.
  copyFileSync(program, `${RESTIC}.${process.pid}`);
  renameSync(`${RESTIC}.${process.pid}`, RESTIC);
  return true;
}

/** For architectures without a pinned build of conda-forge. @param {import('./debian.mjs').Say} say */
function fetchFromDebian(say) {
  if (existsSync(RESTIC_COPYRIGHT) && isNewEnough(RESTIC)) return true;
  if (!isDebian()) return false;
  say('Fetching restic from Debian 13 (unpacked into .build, not installed)');
  mkdirSync(join(BUILD, 'native'), { recursive: true });
  const work = mkdtempSync(join(BUILD, 'restic-'));
  try {
    const [root, state] = [join(work, 'root'), join(work, 'apt')];
    if (!unpack(['restic'], { root, state, suites: ['trixie'] }, say)) return false;
    const program = join(root, 'usr/bin/restic');
    if (!isNewEnough(program)) {
      say('The restic of Debian 13 does not run on this host');
      return false;
    }
    writeFileSync(
      RESTIC_COPYRIGHT,
      `${originOf(join(state, 'debs'))}\n${readFileSync(join(root, 'usr/share/doc/restic/copyright'), 'utf8')}`,
    );
    renameSync(program, RESTIC);
    return true;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** @param {string} downloads */
function originOf(downloads) {
  const deb = join(downloads, readdirSync(downloads).find((name) => name.startsWith('restic_')) ?? '');
  const fields = ['Package', 'Source', 'Version', 'Built-Using', 'Static-Built-Using'];
  return `This restic is the unchanged program of a Debian package. Debian has its sources, and the sources and licences of
the Go libraries that it was built with, under these names and versions.

${execFileSync('dpkg-deb', ['--field', deb, ...fields], { encoding: 'utf8' })}`;
}

if (process.argv[1] === import.meta.filename) {
  if (fetchRestic(console.error)) console.log(RESTIC);
  else {
    console.error(`Could not fetch restic. Install restic ${RESTIC_MIN} or newer, or set INCUS_RESTIC to its path`);
    process.exitCode = 1;
  }
}
