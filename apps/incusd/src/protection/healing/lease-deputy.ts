import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { removeDeputyOrders, writeDeputyOrders } from '@incus/drivers/instance/lease/deputy-orders.js';
import { Settings } from '../../core/config/settings.js';
import { ServerCertificate, type ShownCertificate } from '../../core/member/certificate.js';
import { internalRequest } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { renewalMsOf } from './terms.js';

/** The bundle beside the daemon's, or the compiler's output. */
const SCRIPT = join(
  import.meta.dirname,
  import.meta.url.endsWith('.cjs') ? 'incusd-deputy.cjs' : '../../../dist/protection/healing/deputy/main.js',
);
/** The deputy starts when a renewal is this late. */
const LATE_MS = 1_000;

/** Tells the fence how to have the lease renewed while this daemon is dead, stopped or hung. */
@Injectable()
export class LeaseDeputy {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @ServerCertificate private readonly certificate: ShownCertificate,
    @Settings private readonly settings: Settings,
  ) {}

  /** Call only when no guest that a different member has taken could go on with the lease. */
  appoint(leaseMs: number): void {
    const { paths } = this.settings;
    const start = { afterMs: renewalMsOf(leaseMs) + LATE_MS, program: process.execPath, script: SCRIPT };
    writeDeputyOrders(paths.run, start, {
      leaseMs,
      addresses: this.peers.others().map(({ address }) => address),
      fingerprints: this.certificate.accepted,
      certificatePath: paths.serverCertificate,
      keyPath: paths.serverKey,
      request: internalRequest('confirmLease', { node: this.thisMember.id }),
    });
  }

  dismiss(): void {
    removeDeputyOrders(this.settings.paths.run);
  }
}
