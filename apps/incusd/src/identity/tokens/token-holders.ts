import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { parseApiToken } from '@incus/api/access/api-token-text.js';
import { quote } from '@incus/api/values/go-text.js';
import { type AuthTokenRecord, recordAuthTokenUse } from '@incus/db/repositories/access/auth-tokens.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Identity, RolesOfGroups } from '../../core/access/caller.js';
import type { GroupRights } from '../../core/access/group-rights.js';
import { clock } from '../../core/clock.js';
import type { Log } from '../../core/log.js';

/** The last use is recorded no more often than this: each record is a change that all members store. */
const USE_RECORDED_MS = 10 * 60_000;

/** Node's timers cannot wait longer. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

export const hashOf = (secret: string): string => createHash('sha256').update(secret).digest('hex');

/** Programs that show a token made by `/1.0/x-auth/tokens`. */
export class TokenHolders {
  /** When each token's use was last recorded, or tried to be, by key. */
  private readonly recordedAtMs = new Map<number, number>();
  private readonly expiries = new Map<number, NodeJS.Timeout>();

  constructor(
    private readonly store: Store,
    private readonly groups: GroupRights,
    private readonly log: Log,
    private readonly nowMs: () => number,
  ) {}

  /** @throws Fault `unauthenticated` */
  holder(shown: string, request: IncomingMessage, response: ServerResponse | undefined): Identity {
    const secretHash = hashOf(parseApiToken(shown)?.secret ?? shown);
    const token = this.groups.token(secretHash);
    if (token === undefined) throw new Fault('unauthenticated', 'Failed to authenticate: this token is unknown or was deleted');
    const { id, name, expiresAt } = token;
    const leftMs = expiresAt === undefined ? Number.POSITIVE_INFINITY : Date.parse(expiresAt) - this.nowMs();
    if (leftMs <= 0) throw new Fault('unauthenticated', `Failed to authenticate: token ${quote(name)} expired at ${expiresAt ?? ''}`);
    const subject = { kind: 'token', name } as const;
    const roles: RolesOfGroups = this.groups.admit(subject, request, response) ?? this.groups.of([]);
    if (leftMs < TIMER_MAX_MS && !this.expiries.has(id))
      this.expiries.set(
        id,
        clock.after(leftMs, () => this.expire(id, secretHash)),
      );
    this.recordUse(token);
    return { kind: 'token', name, roles };
  }

  /** Expiry closes the token's connections, but not those of a later token of its name. */
  private expire(id: number, secretHash: string): void {
    this.expiries.delete(id);
    const token = this.groups.token(secretHash);
    if (token !== undefined) this.groups.end({ kind: 'token', name: token.name });
  }

  private recordUse({ id, name, lastUsedAt }: AuthTokenRecord): void {
    const now = this.nowMs();
    const recorded = Math.max(this.recordedAtMs.get(id) ?? 0, Date.parse(lastUsedAt ?? '') || 0);
    if (now - recorded < USE_RECORDED_MS) return;
    this.recordedAtMs.set(id, now);
    const at = new Date(now).toISOString();
    this.store
      .transaction(async (tx) => recordAuthTokenUse(tx, id, at))
      .catch((error: unknown) => this.log.warn({ err: error, token: name }, 'could not record the use of a token'));
  }
}
