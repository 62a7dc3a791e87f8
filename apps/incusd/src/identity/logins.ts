import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { TLSSocket } from 'node:tls';
import { TOKEN_PREFIX } from '@incus/api/access/api-token-text.js';
import { Fault } from '@incus/base/fault.js';
import { LOGIN_PROOF_HEADER } from '@incus/api/access/auth-login.js';
import { ServerConfigValues } from '@incus/api/server/server-config.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Identity } from '../core/access/caller.js';
import type { Credentials } from '../core/access/credentials.js';
import { FORWARDED } from '../core/access/forwarded.js';
import { oidcSettings } from '../core/access/oidc-settings.js';
import { openFgaSettings } from '@incus/api/server/openfga-settings.js';
import { sendsOidcToOpenFga } from '@incus/api/server/route-settings.js';
import type { TrustStore } from '../core/access/trust.js';
import { clock } from '../core/clock.js';
import type { TrustedClock } from '../core/member/trusted-clock.js';
import { serviceClient } from '../core/config/outgoing-calls.js';
import { fingerprintOf, forwardedNames } from '../core/http/identify.js';
import { clientAddress } from '../core/http/proxy-protocol.js';
import { queryOf } from '../core/http/request.js';
import type { Log } from '../core/log.js';
import { port } from '../core/port.js';
import type { BrowserLogins } from './browser/browser-logins.js';
import { Issuer, type Tokens } from './oidc/issuer.js';
import { KeyTokens } from './key-token.js';
import { tokenIn } from './oidc/cookie-values.js';
import { COOKIES, cookiesOf, noSession, sessionCookies } from './oidc/login-cookies.js';
import { type Login, LoginReader } from './oidc/login-reader.js';
import { checkSubnets, memberNamesOf } from './oidc/oidc-user.js';
import { TokenHolders } from './tokens/token-holders.js';
import { Verified } from './verified.js';

/** Requests that a browser sends at once all bring the same refresh token, which is good for one use. */
const REFRESHED_FOR_MS = 60_000;

/** A note about a login is logged once, until so many are remembered. */
const LOGGED_MAX = 1000;

/** A proof or cookie that has expired must not keep a browser from logging in again. */
const BEFORE_LOGIN: ReadonlySet<string> = new Set(['GET /1.0/x-auth/methods', 'POST /1.0/x-auth/login', 'POST /1.0/x-auth/login/options']);

interface Exchange {
  readonly request: IncomingMessage;
  /** Undefined for a connection that is being upgraded. */
  readonly response: ServerResponse | undefined;
}

/** Who is logged in, by bearer token, by the cookies of an OIDC login, or by link or passkey. */
export class Logins implements Credentials {
  private configured: { readonly config: object; readonly key: string; readonly reader: LoginReader | undefined } | undefined;
  private readonly logins = new WeakMap<IncomingMessage, Login>();
  private readonly logged = new Set<string>();
  private readonly keyTokens: KeyTokens;
  private readonly tokens: TokenHolders;
  private readonly refreshed = new Map<string, Promise<Tokens>>();
  private readonly nowMs = (): number => this.trustedClock.agreedMs();

  constructor(
    private readonly store: Store,
    private readonly trust: TrustStore,
    private readonly browsers: BrowserLogins,
    private readonly log: Log,
    private readonly trustedClock: TrustedClock,
  ) {
    this.keyTokens = new KeyTokens(store, new Verified(this.nowMs), this.nowMs);
    this.tokens = new TokenHolders(store, trust.groups, log, () => trustedClock.latestMs());
    store.watch(({ changes }) => void (changes.some(({ table }) => table === 'config') && this.reader), { onGap: () => void this.reader });
  }

  /** @returns Undefined while OpenID Connect is not configured. */
  get reader(): LoginReader | undefined {
    const config = serverConfigNow(this.store);
    if (this.configured?.config === config) return this.configured.reader;
    const values = new ServerConfigValues(config);
    const settings = oidcSettings(values);
    // Who was let in without OpenFGA has to come again.
    const key = JSON.stringify([settings, openFgaSettings(values), sendsOidcToOpenFga(values)]);
    const isSame = this.configured?.key === key;
    const reader = isSame
      ? this.configured?.reader
      : settings && new LoginReader(new Issuer(settings, serviceClient(this.store), this.nowMs), this.nowMs);
    // What another issuer vouched for is worth nothing now.
    if (!isSame) {
      if (this.configured !== undefined) {
        this.trust.groups.dropLogins();
        this.trust.openFga.dropLogins();
      }
      this.refreshed.clear();
    }
    this.configured = { config, key, reader };
    return reader;
  }

  /** @returns Undefined unless the caller of this request logged in with OIDC. */
  loginOf(request: IncomingMessage): Login | undefined {
    return this.logins.get(request);
  }

  get challenge(): Readonly<Record<string, string>> {
    const settings = this.reader?.issuer.settings;
    if (settings === undefined) return {};
    return {
      'X-Incus-OIDC-issuer': settings.issuer,
      'X-Incus-OIDC-clientid': settings.clientId,
      'X-Incus-OIDC-audience': settings.audience,
      'X-Incus-OIDC-scopes': settings.scopes.join(','),
    };
  }

  recognize(request: IncomingMessage, response: ServerResponse | undefined): Promise<Identity | undefined> | undefined {
    const shown = this.byCredentials(request, response);
    return this.trust.routes.sendsCertificatesToOpenFga ? this.learnCertificate(request, response, shown) : shown;
  }

  /** Reads the rights of a trusted certificate that OpenFGA decides for, before the caller is identified. */
  private async learnCertificate(
    request: IncomingMessage,
    response: ServerResponse | undefined,
    shown: Promise<Identity | undefined> | undefined,
  ): Promise<Identity | undefined> {
    const identity = await shown;
    if (identity !== undefined && identity.kind !== 'tls') return identity;
    const fingerprint = identity?.fingerprint ?? fingerprintOf(request.socket as TLSSocket);
    const rights =
      identity === undefined ? this.trust.admit(fingerprint, request, response) : this.trust.admitKey(fingerprint, request, response);
    const person = rights === undefined || rights.isMember === true ? undefined : this.trust.routes.personOf(fingerprint);
    if (person !== undefined) await this.trust.openFga.learn(person, request);
    return identity;
  }

  private byCredentials(request: IncomingMessage, response: ServerResponse | undefined): Promise<Identity | undefined> | undefined {
    const { headers, method, url = '' } = request;
    if (url.startsWith('/1.0/x-auth/') && BEFORE_LOGIN.has(`${method} ${url.split('?')[0]}`)) return undefined;
    const proof = headers[LOGIN_PROOF_HEADER];
    if (typeof proof === 'string' && proof !== '') return this.browsers.holder(proof, request, response);
    if (headers[FORWARDED.person] !== undefined && isMember(request, this.trust)) return this.learn(request);
    if (headers.authorization !== undefined || url.includes('access_token=')) return this.byToken({ request, response });
    const { reader } = headers.cookie?.includes(`${COOKIES.access}=`) === true ? this : {};
    return reader && this.byCookies(reader, { request, response });
  }

  /** Another member asks for somebody whose rights are in OpenFGA. */
  private async learn(request: IncomingMessage): Promise<undefined> {
    for (const person of forwardedNames(request, FORWARDED.person) ?? []) await this.trust.openFga.learn(person, request);
    return undefined;
  }

  private async byToken(exchange: Exchange): Promise<Identity | undefined> {
    const token = bearerOf(exchange.request);
    if (token?.startsWith(TOKEN_PREFIX) === true) return this.tokens.holder(token, exchange.request, exchange.response);
    const signer = await this.keyTokens.signer(token ?? '');
    if (signer !== undefined) return { kind: 'tls', fingerprint: signer };
    const { reader } = this;
    if (reader === undefined) return undefined;
    if (token === undefined) throw new Fault('unauthenticated', 'Failed to authenticate: the Authorization header has no bearer token');
    // Our client sends its ID token as browsers do.
    return this.identify(reader, exchange, token, tokenIn(cookiesOf(exchange.request), COOKIES.id));
  }

  /** @throws Fault `unauthenticated`, and takes the cookies back, when the browser has to log in again */
  private async byCookies(reader: LoginReader, exchange: Exchange): Promise<Identity> {
    const { response } = exchange;
    const cookies = cookiesOf(exchange.request);
    const [refresh, id] = [tokenIn(cookies, COOKIES.refresh), tokenIn(cookies, COOKIES.id)];
    try {
      return await this.identify(reader, exchange, tokenIn(cookies, COOKIES.access) ?? '', id);
    } catch (error) {
      if (refresh === undefined || !(error instanceof Fault) || error.kind !== 'unauthenticated') throw error;
    }
    try {
      const tokens = await this.refresh(reader.issuer, refresh);
      const identity = await this.identify(reader, exchange, tokens.access, tokens.id ?? id);
      response?.setHeader('set-cookie', sessionCookies(tokens, cookies));
      return identity;
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unauthenticated') response?.setHeader('set-cookie', noSession(cookies));
      throw error;
    }
  }

  private refresh(issuer: Issuer, token: string): Promise<Tokens> {
    const key = createHash('sha256').update(token).digest('base64');
    const known = this.refreshed.get(key);
    if (known !== undefined) return known;
    const tokens = issuer.refresh(token);
    this.refreshed.set(key, tokens);
    tokens.catch(() => this.refreshed.delete(key));
    clock.after(REFRESHED_FOR_MS, () => this.refreshed.delete(key));
    return tokens;
  }

  private async identify(reader: LoginReader, { request, response }: Exchange, access: string, id: string | undefined): Promise<Identity> {
    const login = await reader.read(access, id);
    if (reader !== this.reader) throw new Fault('unavailable', 'The OIDC configuration has just changed; try again');
    checkSubnets(login.claims, clientAddress(request.socket));
    const { username, subject, notes } = login;
    const { groups, openFga } = this.trust;
    const roles = openFga.isUsed
      ? await openFga.admit(username, request, response)
      : groups.admit({ kind: 'oidc', name: username, alias: subject, claims: memberNamesOf(login.groups) }, request, response);
    const warning = openFga.warningFor(username);
    const noted = warning === undefined ? login : { ...login, notes: [...notes, warning] };
    this.logins.set(request, noted);
    for (const note of noted.notes) this.logOnce(username, note);
    return { kind: 'oidc', username, claims: login.claims, roles };
  }

  private logOnce(user: string, note: string): void {
    const key = `${user} ${note}`;
    if (this.logged.has(key)) return;
    if (this.logged.size >= LOGGED_MAX) this.logged.clear();
    this.logged.add(key);
    this.log.warn({ user }, note);
  }
}

const isMember = ({ socket }: IncomingMessage, trust: TrustStore): boolean =>
  socket instanceof TLSSocket && trust.isMember(fingerprintOf(socket));

/** @returns Empty for a client that has none yet, undefined for another kind of authorization. */
function bearerOf({ headers: { authorization }, url = '' }: IncomingMessage): string | undefined {
  if (authorization === undefined) return queryOf({ url }).get('access_token') ?? '';
  const match = /^Bearer(?: +(.*))?$/i.exec(authorization);
  return match === null ? undefined : (match[1] ?? '').trim();
}

export const LoginsOf = port('Logins');
