import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { globalConfigNow, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isMissingProvider, type KeyPair, orderCertificate, PROVIDER_ADVICE } from '@incus/drivers/acme/lego.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { AcmeFiles } from './acme-files.js';
import { orderOf } from './acme-settings.js';
import { ChallengeResponder } from './challenge-responder.js';
import { SharedAccount } from './shared-account.js';

/** Orders the certificate of `acme.domain`. */
@Injectable()
export class ServerOrder {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(AcmeFiles) private readonly files: AcmeFiles,
    @Inject(ChallengeResponder) private readonly responder: ChallengeResponder,
    @Inject(SharedAccount) private readonly account: SharedAccount,
    @Log private readonly log: Log,
  ) {}

  async run(signal: AbortSignal): Promise<KeyPair> {
    const order = orderOf(globalConfigNow(this.store), this.files.webRoot);
    this.log.info({ domains: order.domains }, 'ordering a certificate from the ACME CA');
    const hasProxy = ingressSettings(serverConfigNow(this.store)) !== undefined;
    // Before the responder opens its port, which a proxy that is just starting needs.
    if (hasProxy) await this.account.prepare(order, signal);
    const attempt = (problems: readonly string[]): Promise<KeyPair> =>
      (hasProxy ? this.account.order(order, signal) : orderCertificate(order, this.files.accounts, signal)).catch((error: unknown) => {
        const advice = isMissingProvider(messageOf(error)) ? [PROVIDER_ADVICE] : [];
        throw new Fault('internal', [messageOf(error), ...advice, ...problems].join('. '));
      });
    return order.challenge.type === 'http' ? this.responder.during(attempt) : attempt([]);
  }
}
