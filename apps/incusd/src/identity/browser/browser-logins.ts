import type { IncomingMessage, ServerResponse } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { type AuthLoginRecord, findAuthLogin } from '@incus/db/repositories/access/auth-logins.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Identity } from '../../core/access/caller.js';
import { TlsConnections } from '../../core/access/tls-connections.js';
import type { TrustStore } from '../../core/access/trust.js';
import { clock } from '../../core/clock.js';
import { hashOf, TIMER_MAX_MS } from '../tokens/token-holders.js';
import type { LocalAdministrators } from './local-administrators.js';
import { cookieHeader, LASTING_COOKIE_S, loginCookiesOf } from './login-cookie.js';
import type { LoginRenewals } from './login-renewals.js';

const shown = new WeakMap<IncomingMessage, AuthLoginRecord>();

/** @returns Undefined unless the request came with a login by link or passkey. */
export const browserLoginOf = (request: IncomingMessage): AuthLoginRecord | undefined => shown.get(request);

const refused = (): Fault => new Fault('unauthenticated', 'This login is invalid, has expired or was revoked. Log in again');

/** Recognizes browsers that logged in by link or passkey, and closes their connections when the login ends. */
export class BrowserLogins {
  private readonly connections = new TlsConnections();
  /** The logins that were used on this member, by UUID, each with the timer of its expiry. */
  private readonly used = new Map<string, NodeJS.Timeout>();

  constructor(
    private readonly store: Store,
    private readonly trust: TrustStore,
    private readonly nowMs: () => number,
    private readonly renewals: LoginRenewals,
    private readonly administrators: () => LocalAdministrators,
  ) {
    const checkAll = (): void => [...this.used.keys()].forEach((uuid) => this.check(uuid));
    store.watch(({ changes }) => void (changes.some(({ table }) => table === 'auth_logins') && checkAll()), { onGap: checkAll });
  }

  /** @param response Undefined for a connection that is being upgraded. @throws Fault `unauthenticated`, `unavailable` */
  async holder(proof: string, request: IncomingMessage, response: ServerResponse | undefined): Promise<Identity> {
    const find = (view: View): AuthLoginRecord | undefined => this.find(view, 'proof_hash', hashOf(proof));
    const cookies = loginCookiesOf(request);
    let login = this.store.readNow(find);
    if (login === undefined && cookies.length > 0) {
      // The login may have been created on another member a moment ago.
      await this.store.read(() => undefined);
      login = this.store.readNow(find);
    }
    const cookie = cookies.find(([, secret]) => hashOf(secret) === login?.cookieHash);
    if (login === undefined || cookie === undefined) throw refused();
    if (login.kind === 'admin') {
      await this.administrators().require(login);
      // It may have been revoked meanwhile, and only connections that are in use hear of that.
      if (this.store.readNow(find) === undefined) throw refused();
    }
    const identity = this.identityOf(login, request, response);
    this.connections.use(login.uuid, request, response);
    if (!this.used.has(login.uuid)) this.awaitExpiry(login.uuid, Date.parse(login.expiresAt));
    if (this.renewals.noteUse(login, new Date(this.nowMs()))) response?.setHeader('set-cookie', cookieHeader(cookie, LASTING_COOKIE_S));
    shown.set(request, login);
    return identity;
  }

  /** A login stores no rights: they are those that its holder has now. */
  private identityOf({ kind, holder: name }: AuthLoginRecord, request: IncomingMessage, response: ServerResponse | undefined): Identity {
    const { groups } = this.trust;
    if (kind === 'admin') return { kind, name };
    if (kind === 'user') return { kind, name, roles: groups.admit({ kind, name }, request, response) ?? groups.of([]) };
    if (this.trust.admitKey(name, request, response) === undefined) throw refused();
    return { kind, fingerprint: name, isLogin: true };
  }

  private find(view: View, column: 'uuid' | 'proof_hash', value: string): AuthLoginRecord | undefined {
    return findAuthLogin(view, new Date(this.nowMs()).toISOString(), column, value);
  }

  private awaitExpiry(uuid: string, endMs: number): void {
    clearTimeout(this.used.get(uuid));
    this.used.set(
      uuid,
      clock.after(Math.min(endMs - this.nowMs(), TIMER_MAX_MS), () => this.check(uuid)),
    );
  }

  /** A renewal may have moved its end. */
  private check(uuid: string): void {
    const login = this.current(uuid);
    if (login === undefined) this.end(uuid);
    else this.awaitExpiry(uuid, Date.parse(login.expiresAt));
  }

  /** Undefined also when the database is closed, as at a shutdown: an error in a timer would end the daemon. */
  private current(uuid: string): AuthLoginRecord | undefined {
    try {
      return this.store.readNow((view) => this.find(view, 'uuid', uuid));
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unavailable') return undefined;
      throw error;
    }
  }

  private end(uuid: string): void {
    clearTimeout(this.used.get(uuid));
    this.used.delete(uuid);
    this.renewals.forget(uuid);
    this.connections.dropBusy(uuid);
  }
}
