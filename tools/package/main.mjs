/**
 * `npm run package [-- WHAT...] [--out FOLDER] [--version VERSION]`: builds what others install, into `dist/`, and prints the
 * paths. WHAT is `client-library` (npm) or a Debian package: `incus-ts` (daemon), `incus-witness`, `incus-ts-client` (command line),
 * `incus-ts-node`. All of these when nothing is named. Packs what the last `npm run build` made.
 *
 * `incus-ts-client` is refused if the build had no QuickJS, unless `--quickjs-optional` is given.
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
import { fetchRestic, RESTIC_MIN } from '../restic.mjs';
import { commitClientBranch } from './client-branch.mjs';
import { packClientLibrary } from './client-library.mjs';
import { packClientExecutables, packClientNpm } from './client-program.mjs';
import { DEBIAN_PACKAGES, packDebian } from './debian.mjs';
import { root } from './place.mjs';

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
  'client-branch': () => commitClientBranch(resolve(values.repository)),
  'client-npm': () => packClientNpm(out),
  'client-executables': () => packClientExecutables(out),
};
/** @type {Record<string, () => string>} */
const all = { ...KINDS, ...BY_NAME_ONLY };
const unknown = positionals.filter((name) => !Object.hasOwn(all, name));
if (unknown.length > 0) {
  console.error(`package: nothing is called ${unknown.join(', ')}; there are ${Object.keys(all).join(', ')}`);
  process.exit(2);
}
const wanted = positionals.length > 0 ? positionals : Object.keys(KINDS);
if (wanted.includes('incus-ts-client') && !values['quickjs-optional'] && !existsSync(join(root, 'apps/incus/dist/incus-quick'))) {
  console.error(`package: the build has no QuickJS, so every command of the client would start Node and take about 50 ms longer.
Install micromamba or set QUICKJS=DIRECTORY, then run "npm run build" again. To pack without it, add --quickjs-optional.`);
  process.exit(1);
}
if (wanted.includes('incus-ts') && !fetchRestic(console.error))
  console.error(`package: incus-ts has no restic of its own and depends on restic ${RESTIC_MIN}, which Debian 12 and Ubuntu 24.04 lack`);
for (const name of wanted) console.log(all[name]?.());
