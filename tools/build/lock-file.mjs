import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The fields of an entry in package-lock.json that the scripts use.
 * @typedef {object} LockedPackage
 * @property {string} [version]
 * @property {string} [license]
 * @property {boolean} [dev]
 * @property {boolean} [link]
 * @property {boolean} [optional]
 * @property {Record<string, string>} [dependencies]
 * @property {Record<string, string>} [devDependencies]
 * @property {Record<string, string>} [optionalDependencies]
 */

export const LOCK_FILE = join(import.meta.dirname, '../../package-lock.json');

/** @returns {{ packages: Record<string, LockedPackage> }} The keys are paths, and the repository's own is the empty string. */
export const readLock = () => JSON.parse(readFileSync(LOCK_FILE, 'utf8'));
