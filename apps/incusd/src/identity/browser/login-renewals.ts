import { loginLifetimeMs } from '@incus/api/access/login-lifetime.js';
import { colleagueOf } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import { type AuthLoginRecord, findAuthLogin, setAuthLoginExpiry } from '@incus/db/repositories/access/auth-logins.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { TrustStore } from '../../core/access/trust.js';
import type { Log } from '../../core/log.js';
import { endOfHolder } from './holder-end.js';

/** A login in use is written so often within its lifetime: by default once a day. */
const RENEWALS_PER_LIFETIME = 30;
const RETRY_MS_MAX = 60_000;

/** Whether a login lasts while it is used. Only those of colleagues do. */
export const isSliding = (view: View, login: Holder & Pick<AuthLoginRecord, 'isTemporary'>): boolean =>
  !login.isTemporary && colleagueOf(view, login) !== undefined;

export const idleLifetimeMs = (store: Store, from: Date): number =>
  loginLifetimeMs(globalConfigNow(store).text('core.login_idle_expiry'), from);

/** Moves the end of the logins that last while they are used. A request does not wait for that, so it works without a quorum too. */
export class LoginRenewals {
  /** By UUID: when a renewal that runs or has failed may be repeated. */
  private readonly nextTryMs = new Map<string, number>();

  constructor(
    private readonly store: Store,
    private readonly trust: TrustStore,
    private readonly log: Log,
  ) {}

  /** @returns Whether a renewal has begun. */
  noteUse(login: AuthLoginRecord, now: Date): boolean {
    const { uuid } = login;
    if (now.getTime() < (this.nextTryMs.get(uuid) ?? 0) || !this.store.readNow((view) => isSliding(view, login))) return false;
    const lifetimeMs = idleLifetimeMs(this.store, now);
    const stepMs = lifetimeMs / RENEWALS_PER_LIFETIME;
    const isDue = (endMs: number): boolean => Math.abs(endMs - Date.parse(login.expiresAt)) >= stepMs;
    // The second look parses a certificate.
    if (!isDue(now.getTime() + lifetimeMs)) return false;
    const endMs = this.store.readNow((view) => Math.min(now.getTime() + lifetimeMs, endOfHolder(view, this.trust, login)));
    if (!isDue(endMs)) return false;
    this.nextTryMs.set(uuid, now.getTime() + Math.min(stepMs, RETRY_MS_MAX));
    this.renew(uuid, now, new Date(endMs)).catch((err: unknown) => this.log.warn({ err, login: uuid }, 'could not renew a login'));
    return true;
  }

  forget(uuid: string): void {
    this.nextTryMs.delete(uuid);
  }

  private async renew(uuid: string, now: Date, end: Date): Promise<void> {
    await this.store.transaction(async (tx) => {
      const login = findAuthLogin(tx, now.toISOString(), 'uuid', uuid);
      if (login !== undefined) setAuthLoginExpiry(tx, login.id, end.toISOString());
    });
    this.forget(uuid);
  }
}
