import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { invalid } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { EventLifecycleRequestor } from '@incus/api/server/event.js';
import { userOfPeer } from '@incus/drivers/host/sockets/peer-credentials.js';
import { FORWARDED } from '../access/forwarded.js';
import { presentIdentity } from '../access/commit-rights.js';
import { callerBehind } from './own-requests.js';
import { clientAddress } from './proxy-protocol.js';
import { queryOf } from './request.js';
import { type Caller, DEFAULT_PROJECT, type Identity } from '../access/caller.js';
import { identityShown, isApi } from '../access/credentials.js';
import { peerCertificate } from '../access/peer-certificate.js';
import type { Rights, TrustStore } from '../access/trust.js';

/** Fingerprints are per connection; a handshake is the only time they can change. */
const fingerprints = new WeakMap<TLSSocket, string>();

/** One signal per connection: a client may send thousands of requests through it. */
const goneSignals = new WeakMap<Socket, AbortSignal>();

/** Users at the other end of unix connections: the kernel notes them when a connection is made. */
const users = new WeakMap<Socket, string>();

/**
 * Reads from a request who sent it and for which project.
 * @param response Undefined for a connection that is being upgraded.
 * @throws Fault `invalid`
 */
export function identify(request: IncomingMessage, response: ServerResponse | undefined, trust: TrustStore): Caller {
  const behind = callerBehind(request);
  const identity = behind === undefined ? identityOf(request, response, trust) : asClient(presentIdentity(behind));
  const query = queryOf({ url: request.url ?? '' });
  const allProjects = isTrue(query.get('all-projects'));
  const project = query.get('project') ?? '';
  if (allProjects && project !== '' && project !== DEFAULT_PROJECT) throw invalid('Cannot specify a project when requesting all projects');
  const caller = {
    identity,
    project: project === '' ? DEFAULT_PROJECT : project,
    allProjects,
    signal: goneSignal(request.socket),
    requestor: behind === undefined ? requestorOf(identity, request) : { ...behind.requestor },
    ...warningsFor(response),
  };
  const scriptlet =
    behind === undefined
      ? trust.scriptlet.admit(caller, trust.routes.admit(caller, request, response), request, response)
      : behind.scriptlet;
  return scriptlet === undefined ? caller : { ...caller, scriptlet };
}

/** A witness has passed the first request on. Those of members are not forwarded, but the further ones may have to be. */
const asClient = (identity: Identity): Identity => (identity.kind === 'member' ? { ...identity, kind: 'tls' } : identity);

function warningsFor(response: ServerResponse | undefined): Pick<Caller, 'warn' | 'warnLaterBy'> {
  let later: Caller['warn'];
  return {
    warn(text) {
      // Percent-encoded, so that the text has no commas, line breaks or characters that a header cannot hold.
      if (response?.headersSent === false) response.appendHeader('x-incus-warning', encodeURIComponent(Buffer.from(text).toString()));
      else later?.(text);
    },
    warnLaterBy(warn) {
      later ??= warn;
    },
  };
}

/** Aborts when the connection ends. */
function goneSignal(socket: Socket): AbortSignal {
  const known = goneSignals.get(socket);
  if (known !== undefined) return known;
  const gone = new AbortController();
  socket.once('close', () => gone.abort());
  goneSignals.set(socket, gone.signal);
  return gone.signal;
}

function identityOf(request: IncomingMessage, response: ServerResponse | undefined, trust: TrustStore): Identity {
  const { socket } = request;
  if (!(socket instanceof TLSSocket)) return unixIdentity(request);
  const fingerprint = fingerprintOf(socket);
  const rights = fingerprint === '' ? undefined : trust.admit(fingerprint, request, response);
  if (rights?.isMember === true) return onBehalf(fingerprint, request, trust);
  const certified = (holder: string, found: Rights | undefined): Identity => {
    if (found === undefined) return { kind: 'anonymous', problem: trust.problemOf(holder) };
    const person = trust.routes.personOf(holder);
    if (person !== undefined)
      return isApi(request)
        ? { kind: 'tls', fingerprint: holder, roles: trust.openFga.admitLearnt(person, request, response) }
        : { kind: 'anonymous' };
    const { projects } = found;
    const roles = projects === undefined ? undefined : trust.groups.admit({ kind: 'tls', name: holder }, request, response);
    return { kind: 'tls', fingerprint: holder, projects, roles };
  };
  const shown = identityShown(request);
  if (shown === undefined) return certified(fingerprint, rights);
  if (shown.kind !== 'tls') return shown;
  const identity = certified(shown.fingerprint, trust.admitKey(shown.fingerprint, request, response));
  return identity.kind === 'tls' ? { ...shown, ...identity } : identity;
}

/**
 * Most requests never ask for the user's name, so it is looked up on demand. Requests that change something do ask,
 * perhaps only when the client has gone and the kernel no longer knows: for them it is looked up now.
 */
function unixIdentity(request: IncomingMessage): Identity {
  const identity = {
    kind: 'unix' as const,
    get username(): string {
      return userOf(request.socket);
    },
  };
  if (request.method !== 'GET' && request.method !== 'HEAD') userOf(request.socket);
  return identity;
}

function userOf(socket: Socket): string {
  const known = users.get(socket);
  if (known !== undefined) return known;
  const user = userOfPeer(socket);
  users.set(socket, user);
  return user;
}

/** @returns Empty when the client showed no certificate. */
export function fingerprintOf(socket: TLSSocket): string {
  const known = fingerprints.get(socket);
  if (known !== undefined) return known;
  const der = peerCertificate(socket);
  const fingerprint = der === undefined ? '' : createHash('sha256').update(der).digest('hex');
  fingerprints.set(socket, fingerprint);
  return fingerprint;
}

function requestorOf(identity: Identity, request: IncomingMessage): EventLifecycleRequestor {
  const address = clientAddress(request.socket);
  switch (identity.kind) {
    case 'unix':
      return {
        get username(): string {
          return identity.username;
        },
        protocol: 'unix',
        address: '@',
      };
    case 'tls':
      return { username: identity.fingerprint, protocol: 'tls', address };
    case 'oidc':
      return { username: identity.username, protocol: 'oidc', address };
    case 'token':
    case 'user':
    case 'admin':
      return { username: identity.name, protocol: identity.kind, address };
    case 'member':
      return {
        username: headerOf(request, FORWARDED.username) || identity.fingerprint,
        protocol: headerOf(request, FORWARDED.protocol) || 'cluster',
        address: headerOf(request, FORWARDED.address) || address,
      };
    case 'anonymous':
      return { username: '', protocol: '', address };
    default:
      return identity satisfies never;
  }
}

const headerOf = (request: IncomingMessage, name: string): string => {
  const value = request.headers[name];
  return typeof value === 'string' ? value : '';
};

/** Another member, with the limits of whom it asks for. */
function onBehalf(fingerprint: string, request: IncomingMessage, trust: TrustStore): Identity {
  const [projects, groups] = [forwardedNames(request, FORWARDED.projects), forwardedNames(request, FORWARDED.groups)];
  const person = forwardedNames(request, FORWARDED.person)?.[0];
  return {
    kind: 'member',
    fingerprint,
    projects: projects && new Set(projects),
    roles: person === undefined ? groups && trust.groups.of(groups) : trust.openFga.of(person),
  };
}

/** @throws Fault `invalid` when a member says something else than a list of names. */
export function forwardedNames(request: IncomingMessage, header: string): readonly string[] | undefined {
  const text = headerOf(request, header);
  if (text === '') return undefined;
  const names: unknown = JSON.parse(text);
  if (!Array.isArray(names)) throw invalid(`Invalid list of names in ${header}`);
  return names.filter((name): name is string => typeof name === 'string');
}
