/** Reads pins.json, the list of all programs that the build, the packages and the tests download. `update.mjs` writes it. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * @typedef {object} Archive
 * @property {'conda' | 'npm' | 'debian'} source
 * @property {string} name
 * @property {string} version
 * @property {string} file For conda-forge, with the directory of its platform.
 * @property {string} checksum `sha256:HEX` or `sha512:HEX`.
 * @property {string} [license]
 *
 * @typedef {object} Pin
 * @property {string} date When the archives last changed, as YYYYMMDD.
 * @property {[Archive, ...Archive[]]} archives The program, then its dependencies.
 */

export const PINS_FILE = join(import.meta.dirname, 'pins.json');
export const HOST = `${process.platform}-${process.arch}`;

/**
 * By program, then by platform. The platform `any` fits every host.
 * @type {Record<string, Record<string, Pin>>}
 */
export const PINS = JSON.parse(readFileSync(PINS_FILE, 'utf8'));

/** @param {string} program */
export const findPin = (program, platform = HOST) => PINS[program]?.[platform] ?? PINS[program]?.['any'];

/** @param {string} program */
export function pinOf(program, platform = HOST) {
  const pin = findPin(program, platform);
  if (pin === undefined) throw new Error(`tools/downloads/pins.json has no "${program}" for ${platform}`);
  return pin;
}

/** @param {string} path */
export const checksumOf = (path, algorithm = 'sha256') => `${algorithm}:${createHash(algorithm).update(readFileSync(path)).digest('hex')}`;

/** @param {string} path @param {Archive} archive */
export function verify(path, { checksum }) {
  const found = checksumOf(path, checksum.split(':')[0]);
  if (found !== checksum)
    throw new Error(`"${path}" has the checksum ${found}, but ${checksum} is pinned. The file is damaged or was replaced`);
}
