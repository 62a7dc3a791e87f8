/** One connection of a guest, from HAProxy's first line to its end. No byte of it leaves the host before its destination is allowed. */
import type { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { allowsEgress, egressKindOf } from '@incus/api/instances/egress-config.js';
import { refusalOf } from '../destinations.js';
import { complain } from './complain.js';
import { dialAny, dialInstance, dialName, ownerOf, type Refusal, type Upstream } from './dial.js';
import { answerQuery, isHostName } from './dns-answers.js';
import { shorts } from './dns-wire.js';
import { type Arrival, type Opening, readArrival, readHost, readOpening } from './first-bytes.js';
import type { Guest } from './guest.js';
import { peek } from './peek.js';

const DNS_PORT = 53;
const HTTP_PORT = 80;
const TLS_PORT = 443;
const OPENING_MS_MAX = 10_000;
const LAST_BYTES_MS = 60_000;
/** A client that is silent for so long may be waiting for the server's greeting. */
const SILENCE_MS = 250;
const SLOW_CLIENT_MS = 3_000;
/** HAProxy allows fewer. This also counts those that it has closed while they were dialled. */
const CONNECTIONS_MAX = 1_024;

/** A `request` is one HTTP request that HAProxy has checked. */
export type Framing = 'stream' | 'request';

type Outcome = Upstream | Refusal;

const inTime = (): AbortSignal => AbortSignal.timeout(OPENING_MS_MAX);
const anyByte = (): true => true;

export async function serveConnection(client: Socket, framing: Framing, guestAt: (address: string) => Guest | undefined): Promise<void> {
  // A guest may reset its connection at any time.
  client.on('error', () => client.destroy());
  const arrival = await peek(client, readArrival, inTime());
  const guest = arrival && guestAt(arrival.source);
  if (arrival === undefined || guest === undefined || client.destroyed) return void client.destroy();
  client.read(arrival.length);
  if (guest.connections.size >= CONNECTIONS_MAX)
    return refuse(guest, client, arrival, framing, { reason: 'limit', name: guest.labelOf(arrival.address, arrival.port) });
  guest.connections.set(client, undefined);
  const closed = new Promise((resolve) => client.once('close', resolve));
  try {
    const outcome = await (framing === 'request' ? openRequest : openStream)(guest, client, arrival);
    if (outcome === 'lookups') await serveLookups(guest, client);
    else if ('reason' in outcome) refuse(guest, client, arrival, framing, outcome);
    else relay(guest, client, outcome);
    await closed;
  } finally {
    guest.connections.delete(client);
  }
}

async function openRequest(guest: Guest, client: Socket, arrival: Arrival): Promise<Outcome> {
  return openNamed(guest, await peek(client, readHost, inTime()), arrival);
}

async function openStream(guest: Guest, client: Socket, arrival: Arrival): Promise<Outcome | 'lookups'> {
  const { address, port } = arrival;
  const standIn = guest.spec.standIns[address];
  if (standIn !== undefined && egressKindOf(standIn) === 'instance') return dialInstance(guest, standIn, port);
  const direct = { name: address, address, port };
  if (refusalOf(guest.state, guest.spec, direct) === undefined) return dialAny(guest, direct, [address]);
  if (port === TLS_PORT) return openTlsPort(guest, client, arrival);
  const owner = port === HTTP_PORT ? undefined : await ownerOf(guest, arrival);
  if (owner !== undefined) return dialName(guest, owner, arrival);
  return port === DNS_PORT ? 'lookups' : unowned(guest, arrival);
}

/** Why a connection without a name is refused. */
function unowned(guest: Guest, { address, port }: Arrival): Refusal {
  const direct = { name: address, address, port };
  if (allowsEgress(guest.spec.allow, direct)) return { name: address, reason: refusalOf(guest.state, guest.spec, direct) ?? 'address' };
  const name = guest.labelOf(address, port);
  if (name !== address) return { name, reason: 'no-name' };
  const [lookedUp] = guest.book.namesAt(address);
  return lookedUp === undefined ? { name, reason: 'address' } : { name: lookedUp, reason: 'not-allowed' };
}

async function openNamed(guest: Guest, opening: Opening | undefined, arrival: Arrival): Promise<Outcome> {
  if (opening?.kind !== 'named') return unowned(guest, arrival);
  return isHostName(opening.name) ? dialName(guest, opening.name, arrival) : { name: opening.name, reason: 'no-name' };
}

async function openTlsPort(guest: Guest, client: Socket, arrival: Arrival): Promise<Outcome> {
  const isSilent = (await peek(client, anyByte, AbortSignal.timeout(SILENCE_MS))) === undefined;
  const greeted = isSilent ? await awaitGreeting(guest, client, arrival) : undefined;
  if (greeted !== undefined) return greeted;
  const opening = await peek(client, readOpening, inTime());
  const owner = opening?.kind === 'other-protocol' ? await ownerOf(guest, arrival) : undefined;
  return owner === undefined ? openNamed(guest, opening, arrival) : dialName(guest, owner, arrival);
}

/** A server that speaks first is no TLS server. @returns Undefined if the client speaks first after all, and so has to be judged. */
async function awaitGreeting(guest: Guest, client: Socket, arrival: Arrival): Promise<Outcome | undefined> {
  const over = new AbortController();
  const greeted = dialForGreeting(guest, arrival, over.signal).finally(() => over.abort());
  if ((await peek(client, anyByte, over.signal)) === undefined) return greeted;
  over.abort();
  greeted.then(
    (late) => late !== undefined && 'server' in late && late.server.destroy(),
    (error: unknown) => complain('could not wait for a greeting', error),
  );
  return undefined;
}

async function dialForGreeting(guest: Guest, arrival: Arrival, signal: AbortSignal): Promise<Outcome | undefined> {
  const owner = await ownerOf(guest, arrival);
  if (owner === undefined || signal.aborted) return undefined;
  const outcome = await dialName(guest, owner, arrival);
  // A client that is only slow may yet name a different host, so a refusal waits for it.
  if ('reason' in outcome) return delay(SLOW_CLIENT_MS, outcome);
  const deadline = setTimeout(() => outcome.server.destroy(), OPENING_MS_MAX);
  const hasGreeted = await peek(outcome.server, anyByte, signal);
  clearTimeout(deadline);
  if (hasGreeted) return outcome;
  outcome.server.destroy();
  return undefined;
}

function refuse(guest: Guest, client: Socket, { port }: Arrival, framing: Framing, { reason, name }: Refusal): void {
  guest.refusals.count(reason, port, name);
  if (framing === 'stream') return void client.destroy();
  const status = ['server-refused', 'unreachable', 'dns-failed'].includes(reason) ? '503 Service Unavailable' : '403 Forbidden';
  client.setTimeout(OPENING_MS_MAX, () => client.destroy());
  client.resume().end(`HTTP/1.1 ${status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n`);
}

function relay(guest: Guest, client: Socket, { server, dialled }: Upstream): void {
  if (client.destroyed || server.destroyed || !guest.mayUse(dialled)) {
    client.destroy();
    server.destroy();
    return;
  }
  guest.connections.set(client, dialled);
  // After a clean end, the other side still has bytes to send.
  client.once('close', () => (client.readableEnded && client.writableFinished ? server.destroySoon() : server.destroy()));
  server.once('close', () => client.destroySoon());
  // Once the server has ended, nothing shows whether HAProxy still has the connection.
  client.once('finish', () => client.setTimeout(LAST_BYTES_MS, () => client.destroy()));
  client.pipe(server).pipe(client);
}

const readMessage = (bytes: Buffer): Buffer | undefined =>
  bytes.length >= 2 && bytes.length >= 2 + bytes.readUInt16BE(0) ? bytes.subarray(2, 2 + bytes.readUInt16BE(0)) : undefined;

/** DNS over TCP, one query at a time. */
async function serveLookups(guest: Guest, client: Socket): Promise<void> {
  while (!client.writableNeedDrain && guest.mayLookUpByTcp()) {
    const query = await peek(client, readMessage, inTime());
    const reply = query && (await answerQuery(guest, query, 'tcp'));
    if (query === undefined || reply === undefined) break;
    client.read(2 + query.length);
    client.write(Buffer.concat([shorts(reply.length), reply]));
  }
  client.setTimeout(OPENING_MS_MAX, () => client.destroy());
  client.destroySoon();
}
