/** Where the quickstart keeps what it makes, and whether containers can run there. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { isDebian, isRoot } from '../debian.mjs';

/** @typedef {{ dir: string, isReal: boolean, whyFake: string | undefined }} Place */

const REAL_DIR = '/var/lib/incus-quickstart';
const FAKE_DIR = join(homedir(), '.cache', 'incus-quickstart');

/** @param {{ isFake: boolean }} options @returns {Place} */
export function choosePlace({ isFake }) {
  const whyFake = reason(isFake);
  const isReal = whyFake === undefined;
  const dir = process.env.INCUS_QUICKSTART_DIR ?? (isReal ? REAL_DIR : FAKE_DIR);
  const made = driverOf(dir);
  if (made === undefined || made === driver(isReal)) return { dir, isReal, whyFake };
  console.error(`${dir} was made with ${made} containers: remove it first (npm run quickstart -- --stop).`);
  process.exit(1);
}

/**
 * Records the driver before anything is created, so that `--stop` knows what to remove.
 * @param {Place} place
 */
export function claim({ dir, isReal }) {
  mkdirSync(dir, { recursive: true, mode: 0o711 });
  writeFileSync(join(dir, 'containers'), `${driver(isReal)}\n`);
}

/**
 * Every place where the quickstart left something.
 * @returns {Place[]}
 */
export function placesMade() {
  const dirs = process.env.INCUS_QUICKSTART_DIR === undefined ? [REAL_DIR, FAKE_DIR] : [process.env.INCUS_QUICKSTART_DIR];
  return dirs.flatMap((dir) => {
    const made = driverOf(dir);
    return made === undefined ? [] : [{ dir, isReal: made === driver(true), whyFake: undefined }];
  });
}

/** @param {boolean} isReal */
const driver = (isReal) => (isReal ? 'real' : 'fake');

/** @param {string} dir */
function driverOf(dir) {
  const file = join(dir, 'containers');
  return existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined;
}

/** @param {boolean} isFake */
function reason(isFake) {
  if (isFake) return 'As asked';
  if (!isRoot()) return 'Containers need root';
  return isDebian() ? undefined : 'This system is not Debian, so LXC cannot be installed';
}
