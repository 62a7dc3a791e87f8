import { Inject, Injectable } from '@nestjs/common';
import { findClusterCertificate } from '@incus/db/repositories/cluster/cluster-certificate.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { ServerCertificate, type ShownCertificate } from '../../core/member/certificate.js';
import { StoreOf } from '../../core/store.port.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { CertificateInstaller } from './certificate-installer.js';

/** Makes this member show the cluster certificate that the database holds. */
@Injectable()
export class ClusterCertificateReconciler {
  private unwatch: (() => void) | undefined;
  private queue: Promise<void> = Promise.resolve();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(CertificateInstaller) private readonly installer: CertificateInstaller,
    @Log private readonly log: Log,
  ) {}

  /** Call before any listener opens. */
  async start(): Promise<void> {
    await this.reconcile();
    this.unwatch = this.store.watch(
      (commit) => void (commit.changes.some(({ table }) => table === 'cluster_certificate') && this.later()),
      {
        onGap: () => this.later(),
      },
    );
  }

  stop(): void {
    this.unwatch?.();
  }

  /** Installs the certificate of the database. Resolves when this member shows it. */
  reconcile(): Promise<void> {
    const installed = this.queue.then(() => this.install());
    this.queue = installed.catch(() => undefined);
    return installed;
  }

  private later(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not install the cluster certificate'));
  }

  private install(): void {
    const found = this.thisMember.isClustered ? this.store.readNow(findClusterCertificate) : undefined;
    this.shown.alsoAccept(found?.accepted ?? []);
    if (found === undefined || found.certificate === '' || found.certificate === this.shown.certificate) return;
    this.installer.save(found);
    this.installer.show(found);
    this.log.info({ fingerprint: this.shown.fingerprint }, 'installed a new cluster certificate');
  }
}
