import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { TLSSocket } from 'node:tls';
import { Fault, messageOf } from '@incus/base/fault.js';
import { AUTHORIZATION_KEY } from '@incus/api/server/server-config-keys.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../../log.js';
import type { Caller } from '../caller.js';
import type { Claims, LoginDetails, ScriptletLimit } from '../engines.js';
import { FORWARDED } from '../forwarded.js';
import { peerCertificate } from '../peer-certificate.js';
import type { Route } from '@incus/api/server/route-settings.js';
import { TlsConnections } from '../tls-connections.js';
import { AuthorizationScriptlet } from './authorization-scriptlet.js';
import type { ScriptletRequest } from './request-details.js';
import { ScriptletAuthorizer } from './scriptlet-authorizer.js';

/** Of callers without a route. The Unix socket and the members themselves are not subject to it, so a wrong scriptlet can always be corrected. */
const SUBJECT_PROTOCOLS: ReadonlySet<string> = new Set(['tls', 'oidc', 'token', 'user', 'admin']);

/** All connections are ended together. */
const EVERYBODY = '';

/** Follows `authorization.scriptlet`. A new scriptlet ends the connections of all remote clients, which may have lost rights. */
export class ScriptletRights {
  private scriptlet: AuthorizationScriptlet | undefined;
  private readonly connections = new TlsConnections();
  /** Of the requests that are subject to a scriptlet, also while there is none. */
  private readonly logins = new WeakMap<Caller['requestor'], LoginDetails>();

  constructor(
    private readonly store: Store,
    private readonly log: Log,
  ) {
    this.follow();
    store.watch(({ changes }) => void (changes.some(({ table }) => table === 'config') && this.follow()), { onGap: () => this.follow() });
  }

  /**
   * @param response Undefined for a connection that is being upgraded.
   * @returns Undefined when no scriptlet applies to the caller.
   */
  admit(
    caller: Caller,
    route: Route | undefined,
    request: IncomingMessage,
    response: ServerResponse | undefined,
  ): ScriptletLimit | undefined {
    const isSubject = route === undefined || route === 'groups' ? SUBJECT_PROTOCOLS.has(caller.requestor.protocol) : route === 'scriptlet';
    if (!isSubject) return undefined;
    if (caller.identity.kind !== 'member') this.connections.use(EVERYBODY, request, response);
    // A request that only reads is not judged again.
    if (this.scriptlet === undefined && request.method === 'GET') return undefined;
    const login = { certificate: certificateOf(caller, request), claims: claimsOf(caller, request) };
    this.logins.set(caller.requestor, login);
    return this.of(caller, login);
  }

  /**
   * @param behind The caller for whom the daemon has sent the request.
   * @returns A function for the scriptlet that was set since the request arrived; undefined while there is none.
   */
  follower(caller: Caller, behind?: Caller): () => ScriptletLimit | undefined {
    const login = caller.scriptlet?.login ?? this.logins.get((behind ?? caller).requestor);
    if (login === undefined) return () => undefined;
    this.logins.set(caller.requestor, login);
    // The daemon's own request may come after the first scriptlet, and has not passed it.
    const admitted = caller.scriptlet && this.scriptlet;
    return () => (this.scriptlet === admitted ? undefined : this.of(caller, login));
  }

  /** @returns Undefined when there is no scriptlet. */
  of(request: ScriptletRequest, login: LoginDetails = {}): ScriptletLimit | undefined {
    const { scriptlet, store, log } = this;
    return scriptlet && new ScriptletAuthorizer({ scriptlet, store, log }, request, login);
  }

  /** The entries of the access API. @returns Undefined when there is no scriptlet. @throws Fault `internal` when it fails */
  accessTo(project: string, instance?: string): readonly object[] | undefined {
    try {
      return this.scriptlet?.usersOf(project, instance).map((identifier) => ({ identifier, role: 'unknown', provider: 'scriptlet' }));
    } catch (cause) {
      throw new Fault('internal', `Authorization scriptlet execution failed with error: ${messageOf(cause)}`, {}, { cause });
    }
  }

  private follow(): void {
    const source = serverConfigNow(this.store)[AUTHORIZATION_KEY] ?? '';
    if (source === (this.scriptlet?.source ?? '')) return;
    this.scriptlet = source === '' ? undefined : new AuthorizationScriptlet(source, this.log);
    if (this.scriptlet !== undefined) this.connections.drop(EVERYBODY);
  }
}

/** Only a member is believed when it forwards claims. */
function claimsOf({ identity }: Caller, { headers }: IncomingMessage): Claims | undefined {
  if (identity.kind === 'oidc') return identity.claims;
  const forwarded = headers[FORWARDED.claims];
  return identity.kind === 'member' && typeof forwarded === 'string' ? (JSON.parse(forwarded) as Claims) : undefined;
}

/** The certificate that the caller is named after, if this request has it. */
function certificateOf({ identity, requestor }: Caller, { socket, headers }: IncomingMessage): Buffer | undefined {
  if (requestor.protocol !== 'tls' || !(socket instanceof TLSSocket)) return undefined;
  const der = identity.kind === 'member' ? Buffer.from(String(headers[FORWARDED.certificate] ?? ''), 'base64') : peerCertificate(socket);
  return der !== undefined && createHash('sha256').update(der).digest('hex') === requestor.username ? der : undefined;
}
