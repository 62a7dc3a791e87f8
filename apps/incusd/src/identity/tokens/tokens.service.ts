import { randomBytes } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { TOKEN_PREFIX } from '@incus/api/access/api-token-text.js';
import type { AuthToken, AuthTokenSecret, AuthTokensPost } from '@incus/api/access/auth-token.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import { expiryAfter } from '@incus/api/values/expiry.js';
import { type AuthGroupRecord, listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import {
  type AuthTokenRecord,
  deleteAuthToken,
  getAuthToken,
  insertAuthToken,
  listAuthTokens,
} from '@incus/db/repositories/access/auth-tokens.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { StoreOf } from '../../core/store.port.js';
import { checkIdentityName } from '../identity-name.js';
import { hashOf } from './token-holders.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

const DEFAULT_EXPIRY = '90d';

/** `/1.0/x-auth/tokens`: tokens of programs, which may do what their groups may. */
@Injectable()
export class AuthTokensService {
  constructor(
    @StoreOf private readonly store: Store,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {}

  async list(): Promise<AuthToken[]> {
    return this.store.read((view) => {
      const groups = listAuthGroups(view);
      return listAuthTokens(view).map((token) => render(token, groups));
    });
  }

  async get(name: string): Promise<AuthToken> {
    return this.store.read((view) => render(getAuthToken(view, name), listAuthGroups(view)));
  }

  /** The secret is in this answer and nowhere else. */
  async create(caller: Caller, { name, description, groups, expiry }: AuthTokensPost): Promise<AuthTokenSecret> {
    checkIdentityName('token', name);
    if (groups.length === 0) throw invalid('A token gets its permissions from its groups: name at least one group');
    const now = new Date(this.trustedClock.latestMs());
    const expiresAt = expiry === 'never' ? undefined : expiryAfter(now, expiry || DEFAULT_EXPIRY);
    if (expiresAt !== undefined && expiresAt <= now) throw invalid('The token would expire at once');
    const token = TOKEN_PREFIX + randomBytes(32).toString('base64url');
    const content = { name, description, secretHash: hashOf(token), createdAt: now.toISOString(), expiresAt: expiresAt?.toISOString() };
    await this.store.transaction(async (tx) => {
      insertAuthToken(tx, content, groups);
      tx.emit(lifecycleEvent(caller, { action: 'auth-token-created', path: ['x-auth', 'tokens', name] }));
    });
    return { token };
  }

  async remove(caller: Caller, name: string): Promise<void> {
    await this.store.transaction(async (tx) => {
      deleteAuthToken(tx, getAuthToken(tx, name).id);
      tx.emit(lifecycleEvent(caller, { action: 'auth-token-deleted', path: ['x-auth', 'tokens', name] }));
    });
  }
}

const render = ({ name, description, ...token }: AuthTokenRecord, groups: readonly AuthGroupRecord[]): AuthToken => ({
  name,
  description,
  groups: groups
    .filter(({ members }) => members.some((member) => member.kind === 'token' && member.name === name))
    .map((group) => group.name),
  created_at: token.createdAt,
  expires_at: token.expiresAt ?? ZERO_TIME,
  last_used_at: token.lastUsedAt ?? ZERO_TIME,
});
