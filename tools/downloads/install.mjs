/** Unpacks pinned programs into the cache. Needs no root and no npm package. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { cached } from './cache.mjs';
import { unpackConda } from './conda-archive.mjs';
import { download, UnavailableError } from './download.mjs';
import { findPin, HOST, pinOf } from './pins.mjs';

/** Raise this when the same archives give a different directory. */
const LAYOUT = '1';

/** @param {string} program @returns The directory with its `bin`, `lib` and `include`. */
export function install(program, platform = HOST) {
  const { archives } = pinOf(program, platform);
  return cached(program, [LAYOUT, ...archives.map(({ checksum }) => checksum)], (directory) => {
    for (const archive of archives) {
      const licences = join(directory, 'share/licenses', archive.name);
      if (archive.source === 'conda') unpackConda(download(archive), directory, licences);
      else {
        execFileSync('tar', ['--no-same-owner', '--strip-components=1', '-xzf', download(archive), '-C', directory]);
        if (existsSync(join(directory, 'LICENSE'))) cpSync(join(directory, 'LICENSE'), join(licences, 'LICENSE'));
      }
    }
  });
}

/**
 * For a program that the caller can do without. A wrong checksum still throws.
 * @param {string} program @param {(text: string) => void} say Gets the reason if the download fails.
 */
export function installIfAvailable(program, say) {
  if (findPin(program) === undefined) return undefined;
  try {
    return install(program);
  } catch (error) {
    if (!(error instanceof UnavailableError)) throw error;
    say(error.message);
    return undefined;
  }
}

/** Where a program comes from, and the licence texts in its archives. @param {string} program */
export function licencesOf(program, platform = HOST) {
  const directory = join(install(program, platform), 'share/licenses');
  const origins = pinOf(program, platform).archives.map(({ source, file, license }) => `${source}: ${file} (${license})\n`);
  const texts = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((path) => statSync(join(directory, path)).isFile())
    .sort()
    .map((path) => `${path}\n\n${readFileSync(join(directory, path), 'utf8')}`);
  const heading = 'Taken from these archives. Those of conda-forge name their sources in info/recipe.\n\n';
  return [heading + origins.join(''), ...texts].join(`\n${'-'.repeat(80)}\n`);
}
