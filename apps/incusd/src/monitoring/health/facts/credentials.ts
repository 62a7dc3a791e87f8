import { X509Certificate } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { listAuthTokens } from '@incus/db/repositories/access/auth-tokens.repository.js';
import { listCertificates } from '@incus/db/repositories/access/certificates.repository.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { TrustStore } from '../../../core/access/trust.js';
import { ServerCertificate } from '../../../core/member/certificate.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import type { Credential } from './cluster-facts.js';
import { clock } from '../../../core/clock.js';
import { RouteIndex } from '../../../ingress/core/route-index.js';
import { RoutesService } from '../../../ingress/routes/routes.service.js';
import { type RouteFacts, routeFacts } from './route-facts.js';

type Validity = Pick<Credential, 'fromMs' | 'untilMs'>;
type Certificate = Omit<Credential, keyof Validity> & { readonly certificate: string };

const trusted = remembered((view) =>
  listCertificates(view).flatMap(({ type, name, fingerprint, certificate }): Certificate[] =>
    type === 'server' ? [] : [{ type, name, fingerprint, certificate }],
  ),
);

const tokens = remembered((view) =>
  listAuthTokens(view).flatMap(({ name, createdAt, expiresAt }): Credential[] =>
    expiresAt === undefined
      ? []
      : [{ type: 'token', name, fingerprint: '', fromMs: Date.parse(createdAt), untilMs: Date.parse(expiresAt) }],
  ),
);

/** Lists the certificates and API tokens that expire. Join and trust tokens are left out: they are used once, and meant to expire. */
@Injectable()
export class Credentials {
  /** By fingerprint, because parsing is slow. */
  private parsed: ReadonlyMap<string, Validity> = new Map();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly shown: ServerCertificate,
    @TrustStore private readonly trust: TrustStore,
    @Inject(RouteIndex) private readonly routes: RouteIndex,
    @Inject(RoutesService) private readonly statuses: RoutesService,
  ) {}

  /** The certificates of routes, and the proxies that serve them. */
  ofRoutes(): Promise<RouteFacts> {
    return routeFacts(this.store, this.routes, this.statuses, clock.nowMs());
  }

  read(): Credential[] {
    const certificates = [...this.ofServers(), ...trusted(this.store)].map(({ certificate, ...facts }) => ({
      ...(this.parsed.get(facts.fingerprint) ?? validityOf(certificate)),
      ...facts,
    }));
    this.parsed = new Map(certificates.map((one) => [one.fingerprint, one]));
    return [...certificates, ...tokens(this.store), ...this.revocationList()];
  }

  private revocationList(): Credential[] {
    const list = this.trust.revocations;
    return list === undefined ? [] : [{ type: 'revocations', name: 'ca.crl', fingerprint: '', fromMs: list.fromMs, untilMs: list.untilMs }];
  }

  private ofServers(): Certificate[] {
    const { fingerprint, certificate } = this.shown;
    if (!this.thisMember.isClustered) return [{ type: 'server', name: '', fingerprint, certificate }];
    const ofMembers = nodesNow(this.store).flatMap(({ name, identity }): Certificate[] =>
      identity === undefined ? [] : [{ type: 'member', name, fingerprint: identity.fingerprint, certificate: identity.certificate }],
    );
    return [{ type: 'cluster', name: '', fingerprint, certificate }, ...ofMembers];
  }
}

function validityOf(pem: string): Validity {
  const { validFrom, validTo } = new X509Certificate(pem);
  return { fromMs: Date.parse(validFrom), untilMs: Date.parse(validTo) };
}
