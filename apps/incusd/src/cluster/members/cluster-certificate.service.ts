import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ClusterCertificatePut } from '@incus/api/cluster/cluster.js';
import { checkKeyPair } from '@incus/client/pem-file.js';
import { findClusterCertificate, putClusterCertificate } from '@incus/db/repositories/cluster/cluster-certificate.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { fingerprintOfPem, ServerCertificate, type ShownCertificate } from '../../core/member/certificate.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { PeerReconcilers } from '../../core/member/peer-reconcilers.js';
import { refuseWhileAcmeIsOn } from './manual-certificate.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { ClusterCertificateReconciler } from './cluster-certificate.reconciler.js';

/**
 * Replaces the certificate that all members show to clients, while members keep accepting each other.
 * 1. Every member first learns to accept the new certificate. It then replaces the old one, which members accept until the next
 * replacement.
 * 2. The database holds the certificate: a member that missed the change installs it when it catches up, or at its start before it listens.
 */
@Injectable()
export class ClusterCertificateService {
  constructor(
    @StoreOf private readonly store: Store,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(ClusterCertificateReconciler) private readonly reconciler: ClusterCertificateReconciler,
    @PeersOf private readonly peers: Peers,
    @Inject(PeerReconcilers) private readonly peerReconcilers: PeerReconcilers,
    @Inject(WarningsService) private readonly warnings: WarningsService,
  ) {}

  /**
   * This server must be clustered.
   * @param caller Undefined for a certificate of the ACME CA.
   * @param isForced Allows offline members, which show the old certificate until they return.
   * @throws Fault `invalid`; `unavailable` if a member is offline
   */
  async replace(caller: Caller | undefined, put: ClusterCertificatePut, isForced: boolean): Promise<void> {
    if (caller !== undefined) refuseWhileAcmeIsOn(this.store);
    const fingerprint = checkPair(put.cluster_certificate, put.cluster_certificate_key);
    const kind = 'clusterCertificateNotUpdated';
    try {
      await this.replaceEverywhere(caller, put, fingerprint, isForced);
    } catch (error) {
      this.warnings.report({ kind, message: messageOf(error) });
      throw error;
    }
    this.warnings.resolve({ kind });
  }

  private async replaceEverywhere(
    caller: Caller | undefined,
    { cluster_certificate: certificate, cluster_certificate_key: key }: ClusterCertificatePut,
    fingerprint: string,
    isForced: boolean,
  ): Promise<void> {
    if (!isForced) this.refuseWithout();
    const old = this.shown.fingerprint;
    await this.store.transaction(async (tx) => this.accept(tx, [fingerprint, old]));
    // A member may have failed since its last heartbeat.
    await this.peerReconcilers.make('certificate', 0, { isEverybody: !isForced });
    await this.store.transaction(async (tx) => {
      putClusterCertificate(tx, { certificate, key, accepted: [fingerprint, old] });
      tx.emit(lifecycleEvent(caller, { action: 'cluster-certificate-updated', path: ['cluster', 'certificate'] }));
    });
    await this.reconciler.reconcile();
    await this.peerReconcilers.make('certificate', 0);
  }

  private accept(tx: Tx, accepted: readonly string[]): void {
    const found = findClusterCertificate(tx);
    putClusterCertificate(tx, { certificate: found?.certificate ?? '', key: found?.key ?? '', accepted });
  }

  private refuseWithout(): void {
    const away = this.peers.others().filter((node) => !this.peers.isServing(node));
    if (away.length === 0) return;
    const names = away.map((node) => node.name).join(', ');
    throw new Fault(
      'unavailable',
      `The certificate was not replaced: these members cannot be reached: ${names}. With --force (force=1), these members install it when they return`,
    );
  }
}

/** @returns The fingerprint. @throws Fault `invalid` unless the texts are a certificate and its key */
function checkPair(certificate: string, key: string): string {
  checkKeyPair({ pem: certificate, name: 'The certificate' }, { pem: key, name: 'The key' }, clock.nowMs());
  return fingerprintOfPem(certificate);
}
