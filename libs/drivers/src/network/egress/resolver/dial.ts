/** Connects to what a guest has asked for. Its own handshake has ended at the gateway, so it cannot try a further address by itself. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import type { EgressCause } from '@incus/api/instances/egress.js';
import { allowsEgress, egressKindOf, type EgressRule, isWildcardName } from '@incus/api/instances/egress-config.js';
import { routerOf } from '../../config/egress-spec.js';
import { isPrivate, refusalOf } from '../destinations.js';
import { reasonOfMiss } from './dns-answers.js';
import type { Arrival } from './first-bytes.js';
import { failureCodes, firstSuccess } from './first-success.js';
import type { Dialled, Guest } from './guest.js';

const RACE = { staggerMs: 250, limitMs: 10_000 };
const ATTEMPTS_MAX = 32;
const JUDGED_MAX = 64;

export interface Upstream {
  readonly server: Socket;
  readonly dialled: Dialled;
}

export interface Refusal {
  readonly reason: EgressCause;
  readonly name: string;
}

/** Who answers for each address on a bridge, according to the host's ARP table. */
function neighboursOn(bridge: string): { readonly address: string; readonly hwaddr: string }[] {
  const rows = [...readFileSync('/proc/net/arp', 'utf8').matchAll(/^([\d.]+) +\S+ +0x[26] +(\S+) +\S+ +(\S+)$/gm)];
  return rows.filter((row) => row[3] === bridge).map(([, address = '', hwaddr = '']) => ({ address, hwaddr }));
}

/** An address that has passed to a different instance, or that a neighbour claims, gets no byte. */
function identified(guest: Guest, destination: Dialled): Dialled {
  if (egressKindOf(destination.name) !== 'instance') return destination;
  const hwaddr = neighboursOn(guest.spec.bridge).find(({ address }) => address === destination.address)?.hwaddr ?? '';
  return { ...destination, hwaddr };
}

async function attempt(guest: Guest, destination: Dialled, signal: AbortSignal): Promise<Upstream> {
  const server = connect({ host: destination.address, port: destination.port, allowHalfOpen: true, noDelay: true, keepAlive: true });
  // An error closes it, and with it the guest's connection.
  server.on('error', () => server.destroy());
  try {
    await once(server, 'connect', { signal });
    const dialled = identified(guest, destination);
    if (!guest.mayUse(dialled)) throw new Error('The list does not allow the server that has answered');
    return { server, dialled };
  } catch (error) {
    server.destroy();
    // The reason must not show which ports of a neighbour are open.
    throw guest.mayUse(identified(guest, destination)) ? error : new Error('A different server has the address', { cause: error });
  }
}

/** @param addresses They belong to the name. The first is preferred. */
export async function dialAny(guest: Guest, { name, port }: EgressRule, addresses: readonly string[]): Promise<Upstream | Refusal> {
  const destinations = [...new Set(addresses)].slice(0, JUDGED_MAX).map((address) => ({ name, port, address }));
  // A long list is searched once, not for each address.
  const spec = { ...guest.spec, allow: guest.spec.allow.filter((rule) => allowsEgress([rule], { name, port })) };
  const reasons = destinations.map((destination) => refusalOf(guest.state, spec, destination));
  const allowed = destinations.filter((_, at) => reasons[at] === undefined).slice(0, ATTEMPTS_MAX);
  if (allowed.length === 0) return { name, reason: reasons[0] ?? 'unresolved' };
  const attempts = allowed.map((destination) => (signal: AbortSignal) => attempt(guest, destination, signal));
  try {
    return await firstSuccess(attempts, { ...RACE, discard: ({ server }) => void server.destroy() });
  } catch (error) {
    return { name, reason: failureCodes(error).includes('ECONNREFUSED') ? 'server-refused' : 'unreachable' };
  }
}

/** The address that the guest has chosen is dialled only if the name has it. Otherwise it is old or a stand-in, and the name decides. */
export async function dialName(guest: Guest, name: string, { address, port }: Arrival): Promise<Upstream | Refusal> {
  const rule = { name, port };
  if (!allowsEgress(guest.spec.allow, rule)) return { name, reason: 'not-allowed' };
  const known = guest.book.validAddresses(name);
  if (known.includes(address)) return dialAny(guest, rule, [address, ...known]);
  const found = await guest.addressesOf(name);
  if (typeof found === 'string') return { name, reason: reasonOfMiss(found) };
  if (found.addresses.includes(address)) return dialAny(guest, rule, [address, ...found.addresses]);
  if (isPrivate(guest.state, address) && !guest.book.namesAt(address).includes(name)) return { name: address, reason: 'address' };
  return dialAny(guest, rule, found.addresses);
}

/** Any source may suggest its address, because the MAC address decides. */
export async function dialInstance(guest: Guest, name: string, port: number): Promise<Upstream | Refusal> {
  if (!allowsEgress(guest.spec.allow, { name, port })) return { name, reason: 'not-allowed' };
  const { nics = [], hostNames: [hostName = ''] = [] } = guest.instance(name) ?? {};
  if (nics.length === 0) return { name, reason: 'no-instance' };
  const fixed = nics.flatMap(({ address }) => address ?? []);
  const leased = fixed.length === nics.length ? [] : await guest.ask([routerOf(guest.spec)], (resolver) => resolver.resolve4(hostName));
  const seen = neighboursOn(guest.spec.bridge).filter(({ hwaddr }) => nics.some((nic) => nic.hwaddr === hwaddr));
  const addresses = [...fixed, ...(typeof leased === 'string' ? [] : leased), ...seen.map(({ address }) => address)];
  return addresses.length === 0 ? { name, reason: 'unreachable' } : dialAny(guest, { name, port }, addresses);
}

/** For a protocol that names no host: the entry without a wildcard that has the address and the port. */
export async function ownerOf(guest: Guest, { address, port }: Arrival): Promise<string | undefined> {
  const standIn = guest.spec.standIns[address];
  if (standIn !== undefined) return isWildcardName(standIn) ? undefined : standIn;
  const names = guest.spec.allow
    .filter((rule) => rule.port === port && egressKindOf(rule.name) === 'name' && !isWildcardName(rule.name))
    .map(({ name }) => name);
  const known = guest.book.namesAt(address).find((name) => names.includes(name));
  if (known !== undefined) return known;
  const unknown = names.filter((name) => guest.book.recent(name) === undefined);
  if (!guest.mayGuess(unknown.length)) return undefined;
  // The guest may have looked it up before it had the list, or on a different member. A slow name must not delay the others.
  const checks = unknown.map((name) => async (): Promise<string> => {
    const found = await guest.addressesOf(name);
    if (typeof found === 'string' || !found.addresses.includes(address)) throw new Error('The name has other addresses');
    return name;
  });
  return firstSuccess(checks, { ...RACE, staggerMs: 10 }).catch((error: unknown) => {
    if (error instanceof AggregateError) return undefined;
    throw error;
  });
}
