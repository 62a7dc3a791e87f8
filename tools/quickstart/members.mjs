/** The members and their addresses: port 8443 in a namespace each, or free ports on loopback. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Daemon } from './daemon.mjs';
import { freeAddresses, PORT } from './loopback.mjs';
import { Namespaces } from './namespaces.mjs';

/** @typedef {[Daemon, Daemon, Daemon]} Members In the order of MEMBERS. */

export const MEMBERS = ['one', 'two', 'three'];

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
  const addresses = await freeAddresses(MEMBERS.length);
  writeFileSync(file, `${addresses.join('\n')}\n`);
  return addresses;
}
