import { Inject, Injectable } from '@nestjs/common';
import { pinMacSeed } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { KeyPair } from '@incus/drivers/acme/lego.js';
import { clock } from '../../core/clock.js';
import { CertificateInstaller } from '../members/certificate-installer.js';
import { ClusterCertificateService } from '../members/cluster-certificate.service.js';
import { fingerprintOfPem, ServerCertificate } from '../../core/member/certificate.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { AcmeFiles } from './acme-files.js';
import { isGoodFor } from './acme-settings.js';

export interface Wanted {
  readonly domains: readonly string[];
  readonly caUrl: string;
}

/** Compares the certificate that clients see with the `acme.*` keys, and replaces it. */
@Injectable()
export class AcmeCertificates {
  /** The fingerprint of the ordered certificate that a single server shows instead of its own. */
  private shownAlone: string | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly shown: ServerCertificate,
    @Inject(AcmeFiles) private readonly files: AcmeFiles,
    @Inject(CertificateInstaller) private readonly installer: CertificateInstaller,
    @Inject(ClusterCertificateService) private readonly cluster: ClusterCertificateService,
  ) {}

  /** Every member asks this regularly, so that a new leader knows too whether `acme.ca_url` has changed since the certificate came. */
  isCurrent({ domains, caUrl }: Wanted): boolean {
    const { certificate, fingerprint } = this.shown;
    if (!isGoodFor(certificate, domains, clock.nowMs())) return false;
    const noted = this.files.read('shown.json');
    if (noted?.fingerprint === fingerprint) return noted.caUrl === caUrl;
    this.files.write('shown.json', { fingerprint, caUrl });
    return true;
  }

  /** A certificate that was ordered before, and that will do: the CA limits how many it issues. */
  kept({ domains, caUrl }: Wanted): KeyPair | undefined {
    const issued = this.files.read('issued.json');
    return issued?.caUrl === caUrl && isGoodFor(issued.certificate, domains, clock.nowMs()) ? issued : undefined;
  }

  /** Call before {@link install}: the MAC addresses of bridges and routers would otherwise change with the certificate. */
  async keepMacAddresses(): Promise<void> {
    await this.store.transaction((tx) => pinMacSeed(tx, this.shown.fingerprint));
  }

  /** Members that are offline install it when they return. @throws Fault */
  async install({ certificate, key }: KeyPair, caUrl: string): Promise<void> {
    this.files.write('issued.json', { certificate, key, caUrl });
    this.files.write('shown.json', { fingerprint: fingerprintOfPem(certificate), caUrl });
    if (!this.thisMember.isClustered) return this.showKept();
    await this.cluster.replace(undefined, { cluster_certificate: certificate, cluster_certificate_key: key }, true);
  }

  /** For a single server. A cluster has its certificate in the database. */
  showKept(): void {
    const issued = this.thisMember.isClustered ? undefined : this.files.read('issued.json');
    if (issued === undefined) return;
    this.installer.show(issued);
    this.shownAlone = this.shown.fingerprint;
  }

  /** Undoes {@link showKept}. */
  showOwn(): void {
    if (!this.thisMember.isClustered && this.shown.fingerprint === this.shownAlone) this.installer.showOwn();
  }
}
