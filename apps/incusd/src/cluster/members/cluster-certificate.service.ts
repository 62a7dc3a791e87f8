import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ClusterCertificatePut } from '@incus/api/cluster/cluster.js';
import { checkKeyPair } from '@incus/client/pem-file.js';
import { findClusterCertificate, putClusterCertificate } from '@incus/db/repositories/cluster-certificate.repository.js';
import { listNodes } from '@incus/db/repositories/nodes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { lifecycleEvent } from '../../events/event-hub.js';
import { Log } from '../../log.js';
import { fingerprintOfPem, saveCertificate, ServerCertificate, type ShownCertificate } from '../../member/certificate.js';
import { HttpsListener } from '../../server/https-listener.js';
import { StoreOf } from '../../store.port.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { PeerReconcilers } from '../../member/peer-reconcilers.js';
import { MembersService } from './members.service.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';

/**
 * Replaces the certificate that all members show to clients, while members keep accepting each other.
 * 1. Every member first learns to accept the new certificate. It then replaces the old one, which members accept until the next
 * replacement.
 * 2. The database holds the certificate: a member that missed the change installs it when it catches up, or at its start before it listens.
 */
@Injectable()
export class ClusterCertificateService {
  private unwatch: (() => void) | undefined;
  private turn: Promise<void> = Promise.resolve();

  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly shown: ShownCertificate,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @Inject(MembersService) private readonly members: MembersService,
    @PeersOf private readonly peers: Peers,
    @Inject(PeerReconcilers) private readonly reconcilers: PeerReconcilers,
    @Inject(WarningsService) private readonly warnings: WarningsService,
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

  /**
   * @param isForced Allows offline members, which show the old certificate until they return.
   * @throws Fault `invalid`; `unavailable` if a member is offline
   */
  async replace(caller: Caller, put: ClusterCertificatePut, isForced: boolean): Promise<void> {
    this.members.requireClustered();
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
    caller: Caller,
    { cluster_certificate: certificate, cluster_certificate_key: key }: ClusterCertificatePut,
    fingerprint: string,
    isForced: boolean,
  ): Promise<void> {
    if (!isForced) this.refuseWithout();
    const old = this.shown.fingerprint;
    await this.store.transaction(async (tx) => this.accept(tx, [fingerprint, old]));
    // A member may have failed since its last heartbeat.
    await this.reconcilers.make('certificate', 0, { isEverybody: !isForced });
    await this.store.transaction(async (tx) => {
      putClusterCertificate(tx, { certificate, key, accepted: [fingerprint, old] });
      tx.emit(lifecycleEvent(caller, { action: 'cluster-certificate-updated', path: ['cluster', 'certificate'] }));
    });
    await this.reconcile();
    await this.reconcilers.make('certificate', 0);
  }

  /** Installs the certificate of the database. Resolves when this member shows it. */
  reconcile(): Promise<void> {
    const turn = this.turn.then(() => this.takeOver());
    this.turn = turn.catch(() => undefined);
    return turn;
  }

  private later(): void {
    this.reconcile().catch((error: unknown) => this.log.error({ err: error }, 'could not install the cluster certificate'));
  }

  private async takeOver(): Promise<void> {
    const found = this.thisMember.isClustered ? this.store.readNow(findClusterCertificate) : undefined;
    this.shown.alsoAccept(found?.accepted ?? []);
    if (found === undefined || found.certificate === '' || found.certificate === this.shown.certificate) return;
    const { certificate, key } = found;
    const { paths } = this.settings;
    await saveCertificate({ certificate: paths.clusterCertificate, key: paths.clusterKey }, { certificate, key });
    this.shown.replace({ certificate, key, fingerprint: fingerprintOfPem(certificate) });
    this.https.renew();
    this.log.info({ fingerprint: this.shown.fingerprint }, 'installed a new cluster certificate');
  }

  private accept(tx: Tx, accepted: readonly string[]): void {
    const found = findClusterCertificate(tx);
    putClusterCertificate(tx, { certificate: found?.certificate ?? '', key: found?.key ?? '', accepted });
  }

  private refuseWithout(): void {
    const away = this.store
      .readNow(listNodes)
      .filter((node) => node.state !== 'pending' && node.id !== this.thisMember.id && !this.peers.isReachable(node));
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
  checkKeyPair({ pem: certificate, name: 'The certificate' }, { pem: key, name: 'The key' }, Date.now());
  return fingerprintOfPem(certificate);
}
