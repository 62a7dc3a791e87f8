/**
 * Fetches what test/release/readme-install.test.ts needs to build the packages without a network: the Debian hosts, their Node, the npm
 * packages and the pinned archives.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LOCK_FILE } from '../../tools/build/lock-file.mjs';
import { cached, withScratch } from '../../tools/downloads/cache.mjs';
import { download } from '../../tools/downloads/download.mjs';
import { install } from '../../tools/downloads/install.mjs';
import { pinOf } from '../../tools/downloads/pins.mjs';
import { root } from '../../tools/package/place.mjs';
import { RUNTIME } from '../../tools/package/runtime.mjs';

export const BUILDERS = [
  { release: 'bookworm', from: 'source tarball' },
  { release: 'trixie', from: 'shallow clone' },
];

/** Does nothing when its results are cached. @param {{ release: string }} builder */
export function prepareBuilder({ release }) {
  const args = [join(import.meta.dirname, 'base.mjs'), release, 'build-essential', 'python3', 'sudo', 'git', 'lego'];
  return {
    base: execFileSync(process.execPath, args, { encoding: 'utf8' }).trim(),
    node: install(RUNTIME),
    archives: [RUNTIME, 'quickjs', 'restic'].flatMap((program) => pinOf(program).archives.map(download)),
    registry: npmRegistry(),
    npmCache: cached('npm-cache', [readFileSync(LOCK_FILE), npmRegistry()], fillNpmCache),
  };
}

const npmRegistry = () => execFileSync('npm', ['config', 'get', 'registry'], { cwd: root, encoding: 'utf8' }).trim();

/** @param {string} directory */
function fillNpmCache(directory) {
  /** @type {{ workspaces: string[] }} */
  const { workspaces } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  withScratch((work) => {
    for (const file of ['package.json', 'package-lock.json', ...workspaces.map((path) => `${path}/package.json`)])
      cpSync(join(root, file), join(work, file));
    execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error', '--cache', directory], { cwd: work });
  });
}

if (process.argv[1] === import.meta.filename) for (const builder of BUILDERS) prepareBuilder(builder);
