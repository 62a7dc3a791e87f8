/**
 * `npm run package [-- WHAT...] [--out FOLDER] [--version VERSION]`: builds what others install, into `dist/`, and prints the
 * paths. WHAT is `client-library` (npm) or a Debian package: `incus-ts` (daemon), `incus-witness`, `incus-ts-client` (command line),
 * `incus-ts-node`, `incus-ts-criu`. All of these when nothing is named. Packs what the last `npm run build` made.
 * Each package gets an SBOM beside it, and a line in SHA256SUMS.
 *
 * `incus-ts-client` is refused if the build could not download QuickJS, unless `--quickjs-optional` is given.
 * `incus-ts-criu` is left out if CRIU cannot be downloaded, unless it is named.
 *
 * By name only:
 * - `client-branch` commits the library to the branch `client-library`, of this repository or of the one that `--repository`
 *   names, for `npm install git+URL#client-library`;
 * - `client-npm` is the command line as an npm package, for every system that Node runs on;
 * - `client-executables` is the command line as single executables for Linux, Windows and macOS. Fetches their Node from npm.
 */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { fetchCriu } from '../criu.mjs';
import { findPin } from '../downloads/pins.mjs';
import { hasProgram } from '../has-program.mjs';
import { commitClientBranch } from './client-branch.mjs';
import { packClientLibrary } from './client-library.mjs';
import { packClientExecutables, packClientNpm } from './client-program.mjs';
import { CRIU_PACKAGE, DEBIAN_PACKAGES, packDebian } from './debian.mjs';
import { root } from './place.mjs';
import { writeChecksums, writeSbom } from './sbom.mjs';

/** @import { Artifact } from './sbom.mjs' */

const options = /** @type {const} */ ({
  out: { type: 'string', default: join(root, 'dist') },
  version: { type: 'string' },
  'quickjs-optional': { type: 'boolean', default: false },
  repository: { type: 'string', default: root },
});
const { positionals, values } = parseArgs({ allowPositionals: true, options });
const out = resolve(values.out);
const KINDS = {
  'client-library': () => packClientLibrary(out),
  ...Object.fromEntries(DEBIAN_PACKAGES.map((name) => [name, () => packDebian(name, out, values.version)])),
};
const BY_NAME_ONLY = {
  'client-branch': () => {
    console.log(commitClientBranch(resolve(values.repository)));
    return [];
  },
  'client-npm': () => packClientNpm(out),
  'client-executables': () => packClientExecutables(out),
};
/** @type {Record<string, () => Artifact | Artifact[] | Promise<Artifact>>} */
const all = { ...KINDS, ...BY_NAME_ONLY };
const unknown = positionals.filter((name) => !Object.hasOwn(all, name));
if (unknown.length > 0) {
  console.error(`package: nothing is called ${unknown.join(', ')}; there are ${Object.keys(all).join(', ')}`);
  process.exit(2);
}
const wanted = positionals.length > 0 ? positionals : Object.keys(KINDS);
const missing = ['dpkg-deb', 'dpkg-shlibdeps', 'objdump', process.env.CC ?? 'cc', process.env.CXX ?? 'c++'].filter(
  (name) => !hasProgram(name),
);
if (missing.length > 0 && wanted.some((name) => DEBIAN_PACKAGES.includes(name))) {
  console.error(`package: Debian packages need ${missing.join(', ')}. Run "apt-get install build-essential"`);
  process.exit(1);
}
if (wanted.includes('incus-ts-client') && !values['quickjs-optional'] && !existsSync(join(root, 'apps/incus/dist/incus-quick'))) {
  console.error('package: the build has no QuickJS, so every command of the client starts Node, which is slower');
  if (findPin('quickjs') !== undefined) {
    console.error('Run "npm run build" again with network access, or with QUICKJS=DIRECTORY. To pack without it, add --quickjs-optional');
    process.exit(1);
  }
}
if (wanted.includes(CRIU_PACKAGE) && !fetchCriu(console.error)) {
  const isNamed = positionals.length > 0;
  console.error(`package: could not fetch CRIU, so the optional package ${CRIU_PACKAGE} ${isNamed ? 'cannot be built' : 'is left out'}`);
  if (isNamed) process.exit(1);
  wanted.splice(wanted.indexOf(CRIU_PACKAGE), 1);
}
for (const name of wanted)
  for (const artifact of [(await all[name]?.()) ?? []].flat()) {
    writeSbom(artifact);
    console.log(artifact.file);
  }
if (wanted.some((name) => name !== 'client-branch')) writeChecksums(out);
