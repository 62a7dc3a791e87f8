import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { CertificatesPost } from '@incus/api/access/certificate.js';
import { expiryAfter } from '@incus/api/values/expiry.js';
import {
  type CertificateToken,
  deleteCertificateToken,
  findCertificateToken,
  insertCertificateToken,
  limitCertificateTokens,
  listCertificateTokens,
} from '@incus/db/repositories/access/certificates.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { ConfirmedMs } from '@incus/base/clock.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { requireRights } from '../../core/access/commit-rights.js';
import type { Loop } from '../../core/loop.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { ServerCertificate } from '../../core/member/certificate.js';
import { StoreOf } from '../../core/store.port.js';
import { FORGOTTEN_SECRET, hashSecret, newSecret } from './trust-token.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { HttpsListener } from '../../server/https-listener.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

/** How often expired tokens are cleared away. They are refused from the moment they expire. */
const SWEEP_MS = 60_000;
const DAY_MS = 86_400_000;

/** For a token that belongs to somebody. */
export interface TokenTerms {
  readonly lifetimeMsMax: number;
  readonly onInsert: (tx: Tx, id: number) => void;
}

/**
 * One-time tokens with which a stranger becomes a trusted client.
 *
 * 1. A token is a row; the operation that shows it to administrators is only its face on this member.
 * 2. Using it deletes the row in the same transaction that adds the certificate: it works once, whatever crashes.
 * 3. Only the hash of the secret is kept. After a restart of the daemon a token still works and can be revoked, but
 *    nobody can read it again.
 */
@Injectable()
export class CertificateTokens {
  /** Faces of tokens, by key of the token. */
  private readonly operations = new Map<number, Operation>();
  private readonly sweeps: Loop;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operationsService: OperationsService,
    @Inject(ServerConfigService) private readonly serverConfig: ServerConfigService,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @ServerCertificate private readonly certificate: ServerCertificate,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {
    this.sweeps = trustedClock.sweeps('could not delete expired tokens', (nowMs) => this.sweep(nowMs));
  }

  /** Shows the tokens that outlived the last daemon. */
  async start(): Promise<void> {
    await this.sweep(this.trustedClock.confirmedMs());
    for (const token of this.store.readNow(listCertificateTokens)) this.show(undefined, token, FORGOTTEN_SECRET, requestOf(token));
    this.sweeps.every(SWEEP_MS);
  }

  stop(): void {
    this.sweeps.cancel();
  }

  /** @throws Fault `invalid` when no client could reach us with it. */
  async issue(caller: Caller, post: CertificatesPost, terms?: TokenTerms): Promise<Operation> {
    if (this.serverConfig.values().text('core.https_address') === '')
      throw invalid("Can't issue token when server isn't listening on network");
    const secret = newSecret();
    const now = new Date(this.trustedClock.latestMs());
    const expiresAt = new Date(Math.min(this.usualEndMs(now), now.getTime() + (terms?.lifetimeMsMax ?? Infinity))).toISOString();
    const { name, description, restricted } = post;
    const token = { secretHash: hashSecret(secret), name, description, restricted, projects: post.projects ?? [], expiresAt };
    const id = await this.store.transaction(async (tx) => {
      requireRights(tx, caller.requestor);
      const inserted = insertCertificateToken(tx, token);
      terms?.onInsert(tx, inserted);
      return inserted;
    });
    // The owner of an operation can read its secret, also with a login that has an expiry.
    return this.show(terms === undefined ? caller : undefined, { ...token, id }, secret, { ...post, projects: [...token.projects] });
  }

  /**
   * Uses a token up, inside the transaction that does what it is good for.
   * @throws Fault `forbidden` when there is none (any more).
   */
  redeem(tx: Tx, secret: string, nowMs: number): CertificateToken {
    if (secret === FORGOTTEN_SECRET)
      throw new Fault('forbidden', 'The token has no secret: use the token that was printed at its creation, or create a new one');
    const token = findCertificateToken(tx, hashSecret(secret));
    if (token === undefined) throw new Fault('forbidden', 'No matching certificate add operation found');
    if (isExpired(token, nowMs))
      throw new Fault('forbidden', 'Failed during search for certificate add token operation: Token has expired');
    deleteCertificateToken(tx, token.id);
    return token;
  }

  /** Ends the operation of a token that is gone. */
  forget(id: number): void {
    const operation = this.operations.get(id);
    this.operations.delete(id);
    if (operation !== undefined && !operation.isFinal) operation.cancel();
  }

  private show(caller: Caller | undefined, token: CertificateToken, secret: string, request: CertificatesPost): Operation {
    const operation = this.operationsService.begin(caller, {
      class: 'token',
      description: 'Executing operation',
      // The contract has it in the default project; but who may see that must not see how to become an administrator.
      project: DEFAULT_PROJECT,
      isConfidential: true,
      resources: {},
      metadata: {
        addresses: this.https.addresses(),
        ...(token.expiresAt === undefined ? {} : { expiresAt: token.expiresAt }),
        fingerprint: this.certificate.fingerprint,
        request,
        secret,
      },
      beforeCancel: () => this.store.transaction(async (tx) => deleteCertificateToken(tx, token.id)),
    });
    this.operations.set(token.id, operation);
    void operation.done.then(() => this.operations.delete(token.id));
    return operation;
  }

  private usualEndMs(from: Date): number {
    const end = expiryAfter(from, this.serverConfig.values().text('core.remote_token_expiry'));
    return end?.getTime() ?? from.getTime() + DAY_MS;
  }

  private async sweep(nowMs: ConfirmedMs): Promise<void> {
    // Release 0.5.0 has stored tokens without an end.
    if (this.store.readNow(listCertificateTokens).some(({ expiresAt }) => expiresAt === undefined)) {
      const end = new Date(this.usualEndMs(new Date(this.trustedClock.latestMs()))).toISOString();
      await this.store.transaction(async (tx) => limitCertificateTokens(tx, end));
    }
    const expiredIn = (view: View): CertificateToken[] => listCertificateTokens(view).filter((token) => isExpired(token, nowMs));
    if (this.store.readNow(expiredIn).length === 0) return;
    // The server may join a cluster before the transaction runs: another token has the same key there.
    const expired = await this.store.transaction(async (tx) => {
      const found = expiredIn(tx);
      for (const token of found) deleteCertificateToken(tx, token.id);
      return found;
    });
    for (const token of expired) this.forget(token.id);
  }
}

const isExpired = (token: Pick<CertificateToken, 'expiresAt'>, nowMs: number): boolean =>
  token.expiresAt !== undefined && Date.parse(token.expiresAt) <= nowMs;

/** The request a token was made by, as far as it is known after a restart. */
const requestOf = (token: CertificateToken): CertificatesPost => ({
  name: token.name,
  type: 'client',
  restricted: token.restricted,
  projects: [...token.projects],
  certificate: '',
  description: token.description,
  trust_token: '',
  token: true,
});
