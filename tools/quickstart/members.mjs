/** The members and their addresses: port 8443 in a namespace each, or free ports on loopback. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { Daemon } from './daemon.mjs';
import { Namespaces } from './namespaces.mjs';

/** @typedef {[Daemon, Daemon, Daemon]} Members In the order of MEMBERS. */

export const MEMBERS = ['one', 'two', 'three'];
const PORT = 8443;
/** A member's Raft port is its API port plus this offset. */
const LOG_OFFSET = 10_000;
const PORT_MAX = 65_535;

/** @param {import('./place.mjs').Place} place */
export function membersOf(place) {
  const namespaces = place.isReal ? new Namespaces(place.dir, MEMBERS) : undefined;
  /** @param {string} name */
  const daemonOf = (name) => new Daemon(join(place.dir, name), { isReal: place.isReal, within: namespaces?.within(name) ?? [] });
  const daemons = /** @type {Members} */ (MEMBERS.map(daemonOf));
  const addresses = () =>
    namespaces === undefined ? loopbackAddresses(place.dir) : MEMBERS.map((_, index) => `${namespaces.address(index)}:${PORT}`);
  return { daemons, addresses, namespaces };
}

/**
 * Chooses the addresses once and stores them, because a member keeps its address after the join.
 * @param {string} dir
 */
async function loopbackAddresses(dir) {
  const file = join(dir, 'addresses');
  if (existsSync(file)) return readFileSync(file, 'utf8').trim().split('\n');
  const addresses = [];
  for (let port = PORT; addresses.length < MEMBERS.length; port++) {
    if (port + LOG_OFFSET > PORT_MAX) throw new Error('no ports are free on loopback');
    if ((await isFree(port)) && (await isFree(port + LOG_OFFSET))) addresses.push(`127.0.0.1:${port}`);
  }
  writeFileSync(file, `${addresses.join('\n')}\n`);
  return addresses;
}

/** @param {number} port @returns {Promise<boolean>} */
function isFree(port) {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.once('error', () => resolve(false));
    probe.listen(port, '127.0.0.1', () => probe.close(() => resolve(true)));
  });
}
