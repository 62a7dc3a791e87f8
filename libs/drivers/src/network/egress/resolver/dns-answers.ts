/** What a guest learns from a lookup. A name that its list lacks does not exist, and no server is asked for it. */
import type { Resolver } from 'node:dns/promises';
import { coversEgressName, egressKindOf } from '@incus/api/instances/egress-config.js';
import { isWithin } from '../destinations.js';
import type { NamedInstance } from '../gateway-state.js';
import { type Answer, CODES, countedText, type Query, readQuery, shorts, type Transport, TYPES, wireName, writeReply } from './dns-wire.js';
import type { Guest } from './guest.js';
import type { Miss } from './upstream-dns.js';

const SHORT_TTL_SECONDS = 5;
const MISS_CODES = { empty: CODES.ok, unknown: CODES.unknown, failed: CODES.failed };

/** Clients ask for these beside the one that they need. */
const SIDE_TYPES: readonly number[] = [TYPES.AAAA, TYPES.HTTPS, TYPES.PTR];

/** Only for a name that the list has in full. Below a wildcard they would make a tunnel. */
const OTHER_RECORDS: Readonly<Record<number, (resolver: Resolver, name: string) => Promise<Buffer[]>>> = {
  [TYPES.CNAME]: async (resolver, name) => (await resolver.resolveCname(name)).map(wireName),
  [TYPES.TXT]: async (resolver, name) => (await resolver.resolveTxt(name)).map((parts) => Buffer.concat(parts.map(countedText))),
  [TYPES.MX]: async (resolver, name) =>
    (await resolver.resolveMx(name)).map(({ priority, exchange }) => Buffer.concat([shorts(priority), wireName(exchange)])),
  [TYPES.SRV]: async (resolver, name) =>
    (await resolver.resolveSrv(name)).map((one) => Buffer.concat([shorts(one.priority, one.weight, one.port), wireName(one.name)])),
};

export const isHostName = (name: string): boolean =>
  name.length <= 253 && /^[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*$/.test(name) && egressKindOf(name) === 'name';

const isListed = ({ spec }: Guest, name: string): boolean =>
  isHostName(name) && spec.allow.some((rule) => coversEgressName(rule.name, name));

/** @returns Undefined for a message that gets no reply. */
export async function answerQuery(guest: Guest, message: Buffer, transport: Transport): Promise<Buffer | undefined> {
  const query = readQuery(message);
  return query && writeReply(query, await answerOf(guest, query), transport);
}

async function answerOf(guest: Guest, query: Query): Promise<Answer> {
  const { name, type } = query;
  const isExact = isHostName(name) && guest.spec.allow.some((rule) => rule.name === name);
  const instance = isExact ? undefined : guest.spec.instances.find(({ hostNames }) => hostNames.includes(name));
  if (instance !== undefined) return instanceAnswer(guest, query, instance);
  if (!isListed(guest, name)) return refusal(guest, query);
  if (type === TYPES.A) return addressAnswer(guest, name);
  if (type === TYPES.AAAA) {
    // IPv6 is closed. But a client goes on to its next search domain only if the name does not exist.
    return { code: (await guest.addressesOf(name)) === 'unknown' ? CODES.unknown : CODES.ok };
  }
  const question = isExact ? OTHER_RECORDS[type] : undefined;
  if (question === undefined) return { code: CODES.ok };
  const records = await guest.ask(guest.serversFor(name), (resolver) => question(resolver, name));
  return typeof records === 'string' ? { code: MISS_CODES[records] } : { code: CODES.ok, records, ttlSeconds: SHORT_TTL_SECONDS };
}

function refusal(guest: Guest, { name, type }: Query): Answer {
  // apt asks for this before each allowed name.
  const isService = type === TYPES.SRV && isListed(guest, name.replace(/^_https?\._tcp\./, ''));
  if (name !== '' && !SIDE_TYPES.includes(type) && !isService) guest.refusals.count('not-allowed', 0, name);
  return { code: CODES.unknown };
}

const withAddresses = (addresses: readonly string[], ttlSeconds: number): Answer => ({
  code: CODES.ok,
  records: addresses.map((address) => Buffer.from(address.split('.').map(Number))),
  ttlSeconds,
});

function standInAnswer({ spec }: Guest, name: string): Answer {
  const standIn = Object.entries(spec.standIns).find(([, entry]) => coversEgressName(entry, name));
  return withAddresses(standIn === undefined ? [] : [standIn[0]], SHORT_TTL_SECONDS);
}

function instanceAnswer(guest: Guest, { type }: Query, { entry, nics }: NamedInstance): Answer {
  if (nics.length > 0) return type === TYPES.A ? standInAnswer(guest, entry) : { code: CODES.ok };
  if (type === TYPES.A) guest.refusals.count('no-instance', 0, entry);
  return { code: CODES.unknown };
}

export const reasonOfMiss = (miss: Miss): 'dns-failed' | 'unresolved' => (miss === 'failed' ? 'dns-failed' : 'unresolved');

/** Aliases are left out: a client that caches them would ask for their targets, which the list lacks. */
async function addressAnswer(guest: Guest, name: string): Promise<Answer> {
  const found = await guest.addressesOf(name);
  if (typeof found === 'string') {
    guest.refusals.count(reasonOfMiss(found), 0, name);
    return { code: MISS_CODES[found] };
  }
  guest.book.markAsked(name);
  // The guest would send to an address of its own subnet past the gateway.
  const ownSubnet = [guest.spec.subnet];
  const shown = found.addresses.filter((address) => guest.maySee(name, address) && !isWithin(ownSubnet, address));
  return shown.length > 0 ? withAddresses(shown, found.ttlSeconds) : standInAnswer(guest, name);
}
