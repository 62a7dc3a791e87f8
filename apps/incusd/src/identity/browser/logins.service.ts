import { randomBytes, randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notFound } from '@incus/base/fault.js';
import type { AuthLogin } from '@incus/api/access/auth-login.js';
import { loginLifetimeMs } from '@incus/api/access/login-lifetime.js';
import { quote } from '@incus/api/values/go-text.js';
import { colleagueOf } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import {
  type AuthLoginRecord,
  deleteAuthLogin,
  findAuthLogin,
  insertAuthLogin,
  listAuthLogins,
  pruneAuthLogins,
} from '@incus/db/repositories/access/auth-logins.repository.js';
import { passkeysOf } from '@incus/db/repositories/access/auth-passkeys.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { TrustStore } from '../../core/access/trust.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { StoreOf } from '../../core/store.port.js';
import { hashOf } from '../tokens/token-holders.js';
import { endOfHolder } from './holder-end.js';
import { LocalAdministrators } from './local-administrators.js';
import { idOf, managedBy } from './holders.js';
import { idleLifetimeMs, isSliding } from './login-renewals.js';
import type { Visitor } from './visitor.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

/** What a link or passkey entitles a browser to. */
export interface Grant extends Pick<AuthLoginRecord, 'method' | 'passkeyId' | 'parentId' | 'isTemporary'> {
  readonly holder: Holder;
  /** Of a login that does not last while it is used. */
  readonly endMs: number;
}

/** The secrets are here and in the browser, and nowhere else. */
export interface NewLogin {
  readonly proof: string;
  readonly cookie: string;
  readonly expiresAt: string;
  readonly isSliding: boolean;
}

export const newSecret = (): string => randomBytes(32).toString('base64url');

export const loginFailed = (reason: string): Fault => new Fault('unauthenticated', `Failed to log in: ${reason}`);

/** Puts an attempt to log in under the name of the person. */
export const auditAs = (visitor: Visitor, { kind, holder }: Holder): void => visitor.audit({ user: holder, protocol: kind });

/** `/1.0/x-auth/logins`: creates, lists and ends the logins of browsers. */
@Injectable()
export class AuthLoginsService {
  constructor(
    @StoreOf private readonly store: Store,
    @TrustStore private readonly trust: TrustStore,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
    @Inject(LocalAdministrators) private readonly administrators: LocalAdministrators,
  ) {}

  /** The time by which logins, links and challenges begin and expire. */
  now(): Date {
    return new Date(this.trustedClock.latestMs());
  }

  /** Call it before a login or a link is added. */
  prune(tx: Tx): void {
    pruneAuthLogins(tx, this.trustedClock.confirmedMs());
  }

  defaultLifetimeMs(from: Date): number {
    return loginLifetimeMs(globalConfigNow(this.store).text('core.login_expiry'), from);
  }

  /** @param redeem Uses up the link or challenge, in the transaction that creates the login. @throws Fault `unauthenticated` */
  async create(visitor: Visitor, expected: Holder, redeem: (tx: Tx, now: Date) => Grant): Promise<NewLogin> {
    await this.administrators.require(expected);
    const [uuid, proof, cookie, now] = [randomUUID(), newSecret(), newSecret(), this.now()];
    const { address } = visitor.caller.requestor;
    const idleEndMs = now.getTime() + idleLifetimeMs(this.store, now);
    const created = await this.store.transaction(async (tx) => {
      const { holder, endMs, ...grant } = redeem(tx, now);
      const slides = isSliding(tx, { ...holder, ...grant });
      const end = new Date(Math.min(slides ? idleEndMs : endMs, endOfHolder(tx, this.trust, holder)));
      if (end <= now) throw loginFailed(`the certificate of ${quote(idOf(holder))} has expired or was revoked`);
      this.prune(tx);
      insertAuthLogin(tx, {
        ...{ ...holder, ...grant, uuid, proofHash: hashOf(proof), cookieHash: hashOf(cookie), address, userAgent: visitor.userAgent },
        ...{ createdAt: now.toISOString(), expiresAt: end.toISOString() },
      });
      const requestor = { username: holder.holder, protocol: holder.kind, address };
      tx.emit(lifecycleEvent({ requestor }, { action: 'auth-login-created', path: ['x-auth', 'logins', uuid] }));
      return { expiresAt: end.toISOString(), isSliding: slides };
    });
    visitor.audit({ objects: [`/1.0/x-auth/logins/${uuid}`] });
    return { proof, cookie, ...created };
  }

  async list({ caller, login }: Visitor): Promise<AuthLogin[]> {
    const logins = await this.store.read((view) => listAuthLogins(view, this.now().toISOString()));
    return logins.filter(managedBy(caller)).map((found) => render(found, found.id === login?.id));
  }

  /** Warns of passkeys that the login may have registered: they outlive it. @throws Fault `not-found` */
  async revoke(visitor: Visitor, uuid: string): Promise<void> {
    const login = await this.end(visitor, uuid);
    visitor.audit({ objects: [idOf(login)] });
    const newer = this.store.readNow((view) => passkeysOf(view, login)).filter(({ createdAt }) => createdAt > login.createdAt);
    for (const { name, uuid: id } of newer)
      visitor.caller.warn?.(
        `Passkey ${quote(name)} was registered after this login, and still works. To delete it: incus auth passkey delete ${id}`,
      );
    const colleague = this.store.readNow((view) => colleagueOf(view, login));
    if (colleague !== undefined)
      visitor.caller.warn?.(`The clients and recovery codes of ${quote(colleague.name)} still work. "incus project unshare" ends them`);
  }

  /** @throws Fault `invalid` for a caller that is known in a different way */
  async logOut(visitor: Visitor): Promise<void> {
    if (visitor.login === undefined) throw invalid('Cannot log out: the request did not come with a login by link or passkey');
    await this.end(visitor, visitor.login.uuid);
    visitor.audit({ objects: [`/1.0/x-auth/logins/${visitor.login.uuid}`] });
  }

  private end({ caller }: Visitor, uuid: string): Promise<AuthLoginRecord> {
    const [now, isManaged] = [this.now().toISOString(), managedBy(caller)];
    return this.store.transaction(async (tx) => {
      const login = findAuthLogin(tx, now, 'uuid', uuid);
      if (login === undefined || !isManaged(login)) throw notFound(`Login ${quote(uuid)} not found`);
      deleteAuthLogin(tx, login.id);
      tx.emit(lifecycleEvent(caller, { action: 'auth-login-deleted', path: ['x-auth', 'logins', uuid] }));
      return login;
    });
  }
}

const render = (login: AuthLoginRecord, current: boolean): AuthLogin => ({
  id: login.uuid,
  identity: idOf(login),
  method: login.method,
  address: login.address,
  user_agent: login.userAgent,
  created_at: login.createdAt,
  expires_at: login.expiresAt,
  current,
});
