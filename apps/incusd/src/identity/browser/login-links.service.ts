import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { AuthLoginLink, AuthLoginLinksPost } from '@incus/api/access/auth-login.js';
import { loginLifetimeError, loginLifetimeMs } from '@incus/api/access/login-lifetime.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  type AuthLoginLinkRecord,
  deleteAuthLoginLink,
  findAuthLogin,
  findAuthLoginLink,
  insertAuthLoginLink,
} from '@incus/db/repositories/access/auth-logins.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { requireRights } from '../../core/access/commit-rights.js';
import { HttpsListener } from '../../server/https-listener.js';
import { StoreOf } from '../../core/store.port.js';
import { INVITATION_LIFETIME_MS } from '../certificates/colleague-clients.js';
import { hashOf } from '../tokens/token-holders.js';
import { currentLogin, idOf, isAdministrator, namedHolder, ownHolder, ownIdOf } from './holders.js';
import { isSliding } from './login-renewals.js';
import { auditAs, AuthLoginsService, loginFailed, type NewLogin, newSecret } from './logins.service.js';
import type { Visitor } from './visitor.js';

const LINK_LIFETIME_MS = 15 * 60_000;

const NEW_LINK = 'Create a new one with "incus auth login-link"';

/** `/1.0/x-auth/login-links`: links that log one browser in. */
@Injectable()
export class LoginLinksService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(AuthLoginsService) private readonly logins: AuthLoginsService,
  ) {}

  /** The token is in this answer and nowhere else. */
  async create(visitor: Visitor, { identity, expiry }: AuthLoginLinksPost): Promise<AuthLoginLink> {
    const isOwn = identity === '' || identity === ownIdOf(visitor.caller);
    if (!isOwn && !isAdministrator(visitor.caller))
      throw new Fault('forbidden', 'Only an administrator of the server can create a login link for somebody else');
    const origins = this.originsFor(visitor);
    const [token, now] = [newSecret(), this.logins.now()];
    const lifetimeMs = this.lifetimeMs(visitor, expiry, now);
    const { id, expiresAt } = await this.store.transaction(async (tx) => {
      requireRights(tx, visitor.caller.requestor);
      const holder = isOwn ? ownHolder(tx, visitor) : namedHolder(tx, identity);
      const login = currentLogin(tx, visitor, now.toISOString());
      const parent = login !== undefined && idOf(login) === idOf(holder) ? login : undefined;
      const isTemporary = expiry !== '' || parent?.isTemporary === true;
      const isInvitation = !isOwn && isSliding(tx, { ...holder, isTemporary });
      const end = new Date(now.getTime() + (isInvitation ? INVITATION_LIFETIME_MS : LINK_LIFETIME_MS)).toISOString();
      const link = { ...holder, tokenHash: hashOf(token), loginId: parent?.id ?? null, lifetimeMs, isTemporary, expiresAt: end };
      this.logins.prune(tx);
      insertAuthLoginLink(tx, link);
      return { id: idOf(holder), expiresAt: end };
    });
    visitor.audit({ objects: [id] });
    return { identity: id, token, urls: origins.map((origin) => `${origin}/ui/login#${token}`), expires_at: expiresAt };
  }

  /** The transaction that creates the login deletes the link, so it works once in the whole cluster. @throws Fault `unauthenticated` */
  async logIn(visitor: Visitor, token: string): Promise<NewLogin> {
    const find = (view: View, now: Date): AuthLoginLinkRecord => {
      const link = findAuthLoginLink(view, hashOf(token));
      if (link === undefined) throw loginFailed(`the link was already used, has expired or is invalid. ${NEW_LINK}`);
      auditAs(visitor, link);
      if (link.expiresAt <= now.toISOString()) throw loginFailed(`the link has expired. ${NEW_LINK}`);
      return link;
    };
    // A stranger's attempt ends here, and does not delay transactions.
    const stored = await this.store.read((view) => find(view, this.logins.now()));
    return this.logins.create(visitor, stored, (tx, now) => {
      const { kind, holder, certificateId, tokenHash, loginId, lifetimeMs, isTemporary } = find(tx, now);
      const parent = loginId === null ? undefined : findAuthLogin(tx, now.toISOString(), 'id', loginId);
      if (loginId !== null && parent === undefined) throw loginFailed(`the login that created the link has expired. ${NEW_LINK}`);
      deleteAuthLoginLink(tx, tokenHash);
      return {
        ...{ holder: { kind, holder, certificateId }, isTemporary, parentId: loginId, passkeyId: parent?.passkeyId ?? null },
        method: 'link',
        endMs: Math.min(now.getTime() + lifetimeMs, parent === undefined ? Number.POSITIVE_INFINITY : Date.parse(parent.expiresAt)),
      };
    });
  }

  private lifetimeMs({ caller }: Visitor, expiry: string, now: Date): number {
    const defaultMs = this.logins.defaultLifetimeMs(now);
    if (expiry === '') return defaultMs;
    const problem = loginLifetimeError(expiry);
    if (problem !== undefined) throw invalid(`Invalid expiry ${quote(expiry)}. ${problem}`);
    const lifetimeMs = loginLifetimeMs(expiry, now);
    if (lifetimeMs > defaultMs && !isAdministrator(caller))
      throw new Fault('forbidden', 'Only an administrator of the server can create a login that lasts longer than core.login_expiry');
    return lifetimeMs;
  }

  /** The address that the caller used comes first, then IPv4 before IPv6. @throws Fault `invalid` if there is none */
  private originsFor({ site }: Visitor): string[] {
    const listening = this.https.addresses().toSorted((one, other) => Number(one.startsWith('[')) - Number(other.startsWith('[')));
    const { address } = this.https;
    // A wildcard address on a host without a network.
    if (address !== undefined && listening.length === 0) listening.push(`127.0.0.1:${address.port}`);
    const origins = new Set([
      ...(site === undefined ? [] : [site.origin]),
      ...listening.map((host) => `https://${host.replace(/:443$/, '')}`),
    ]);
    if (origins.size === 0)
      throw invalid(
        'Cannot create a login link: the server does not listen on the network. Run: incus config set core.https_address=:8443',
      );
    return [...origins];
  }
}
