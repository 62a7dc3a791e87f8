/**
 * `node tools/criu.mjs`: puts the CRIU of Debian 14 beside `incus-sidecar`, where the daemon looks for it. Those of Debian 12 and 13 are
 * too old. It brings its own loader and libraries, so its directory can be copied anywhere. The tests and the packages call this.
 * Needs no root.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { isDebian, unpack } from './debian.mjs';
import { describeDeb } from './downloads/debian-pins.mjs';
import { checksumOf, PINS } from './downloads/pins.mjs';

/**
 * @typedef {{ name: string, version: string, checksum: string }} Origin A Debian package from which files were taken.
 * @typedef {{ recipe: string, origins: Origin[] }} Contents
 */

const BUILD = join(import.meta.dirname, '../.build');
const SUITE = 'forky';
const CRIU_MIN = '4.2.1';
export const CRIU_DIRECTORY = join(BUILD, 'native/criu');
export const CRIU = join(CRIU_DIRECTORY, 'criu');
/** The Debian packages inside, with their licences and where their sources are. */
export const CRIU_COPYRIGHT = join(CRIU_DIRECTORY, 'copyright');
const CONTENTS = 'contents.json';

/** A directory that was made by a different script or for different pins is fetched again. */
const recipe = () => JSON.stringify([checksumOf(import.meta.filename), PINS[`debian-${SUITE}`]]);

/** @returns {Contents} */
const contents = () => JSON.parse(readFileSync(join(CRIU_DIRECTORY, CONTENTS), 'utf8'));
export const criuOrigins = () => contents().origins;

/** Whether {@link CRIU} is there and up to date. Downloads nothing. */
export const hasCriu = () => existsSync(join(CRIU_DIRECTORY, CONTENTS)) && contents().recipe === recipe() && isNewEnough(CRIU);

/** @param {string} program */
function isNewEnough(program) {
  const version = /^Version: (\d+(\.\d+)+)/.exec(spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout ?? '')?.[1];
  return version !== undefined && version.localeCompare(CRIU_MIN, 'en', { numeric: true }) >= 0;
}

/**
 * @param {import('./debian.mjs').Say} say
 * @returns {boolean} Whether {@link CRIU} is there now.
 */
export function fetchCriu(say) {
  if (hasCriu()) return true;
  if (!isDebian()) return false;
  say(`Fetching CRIU from Debian ${SUITE} (unpacked into .build, not installed)`);
  mkdirSync(dirname(CRIU_DIRECTORY), { recursive: true });
  const work = realpathSync(mkdtempSync(join(BUILD, 'criu-')));
  try {
    const [root, state, made] = [join(work, 'root'), join(work, 'apt'), join(work, 'criu')];
    if (!unpack(['criu'], { root, state, suites: [SUITE], withDependencies: true }, say)) return false;
    const taken = layOut(root, made);
    if (taken === undefined || !isNewEnough(join(made, 'criu'))) {
      say(`The CRIU of Debian ${SUITE} does not run on this host, or is older than ${CRIU_MIN}`);
      return false;
    }
    describe(made, root, packagesWith(taken, join(state, 'debs')));
    // Another process may have been faster.
    if (hasCriu()) return true;
    if (existsSync(CRIU_DIRECTORY)) renameSync(CRIU_DIRECTORY, join(work, 'former'));
    renameSync(made, CRIU_DIRECTORY);
    return true;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

/** @param {string} loader */
const launcher = (loader) => `#!/bin/sh
# Runs CRIU with the loader and libraries in lib/. Unlike LD_LIBRARY_PATH, --library-path does not reach the programs that CRIU runs.
self=$0
if [ -L "$self" ]; then self=$(readlink -f -- "$self"); fi
case $self in /*) ;; *) self=$PWD/$self ;; esac
lib=\${self%/*}/lib
# It has no plugins. By default, CRIU would load those of the host's CRIU.
export CRIU_LIBS_DIR="$lib"
exec "$lib/${loader}" --inhibit-cache --library-path '$ORIGIN' "$lib/criu" "$@"
`;

/**
 * Copies the program and what it loads from the unpacked packages.
 * @param {string} root @param {string} made
 * @returns {string[] | undefined} The files that were taken, relative to `root`. Undefined if they do not run here.
 */
function layOut(root, made) {
  const triplet = readdirSync(join(root, 'usr/lib')).find((name) => name.includes('-linux-')) ?? '';
  const [libraries, program] = [join(root, 'usr/lib', triplet), join(root, 'usr/sbin/criu')];
  const loader = readdirSync(libraries).find((name) => /^ld(-linux.*|64)\.so\.\d+$/.test(name));
  if (loader === undefined) return undefined;
  const args = ['--inhibit-cache', '--library-path', '.', '--list', program];
  const listed = spawnSync(join(libraries, loader), args, { cwd: libraries, encoding: 'utf8' });
  if (listed.status !== 0) return undefined;
  const needed = [...listed.stdout.matchAll(/^\t(lib\S+) => /gm)].map(([, name = '']) => name);
  // The loader would take a missing one from the host.
  if (!needed.every((name) => existsSync(join(libraries, name)))) return undefined;

  mkdirSync(join(made, 'lib'), { recursive: true });
  for (const directory of [made, join(made, 'lib')]) chmodSync(directory, 0o755);
  writeFileSync(join(made, 'criu'), launcher(loader));
  chmodSync(join(made, 'criu'), 0o755);
  const files = [program, ...[loader, ...needed].map((name) => join(libraries, name))];
  for (const file of files) {
    const copy = join(made, 'lib', basename(file));
    copyFileSync(file, copy);
    chmodSync(copy, basename(file) === loader ? 0o755 : 0o644);
  }
  return files.map((file) => relative(root, realpathSync(file)));
}

/** @param {readonly string[]} files @param {string} downloads @returns {string[]} The paths of the packages that contain any of them. */
function packagesWith(files, downloads) {
  return readdirSync(downloads)
    .filter((name) => name.endsWith('.deb'))
    .sort()
    .map((name) => join(downloads, name))
    .filter((deb) => {
      const listing = execFileSync('dpkg-deb', ['--contents', deb], { encoding: 'utf8' });
      return files.some((file) => listing.includes(` ./${file}\n`));
    });
}

/** Writes the copyright file, and the list from which the SBOM is made. @param {string} made @param {string} root @param {readonly string[]} debs */
function describe(made, root, debs) {
  const packages = debs.map((deb) => ({ deb, ...describeDeb(deb) }));
  const notices = packages.map(({ deb, name }) => {
    const format = 'Package: ${Package} ${Version}\nSource: ${source:Package} ${source:Version}\n';
    const fields = execFileSync('dpkg-deb', ['--show', `--showformat=${format}`, deb], { encoding: 'utf8' });
    return `${'='.repeat(78)}\n${fields}\n${readFileSync(join(root, 'usr/share/doc', name, 'copyright'), 'utf8')}`;
  });
  const introduction = `This CRIU and its libraries are unchanged files of these packages of Debian ${SUITE}:

${packages.map(({ name, version }) => `  ${name} ${version}\n`).join('')}
Their licences follow. https://snapshot.debian.org/ has their sources, under the name and version given as "Source".
`;
  writeFileSync(join(made, basename(CRIU_COPYRIGHT)), [introduction, ...notices].join('\n'));
  const origins = packages.map(({ deb, name, version }) => ({ name, version, checksum: checksumOf(deb) }));
  writeFileSync(join(made, CONTENTS), `${JSON.stringify({ recipe: recipe(), origins }, null, 2)}\n`);
}

if (process.argv[1] === import.meta.filename) {
  if (fetchCriu(console.error)) console.log(CRIU);
  else {
    console.error(`Could not fetch CRIU. Install CRIU ${CRIU_MIN} or newer`);
    process.exitCode = 1;
  }
}
