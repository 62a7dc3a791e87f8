import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ClusterPut } from '@incus/api/cluster/cluster.js';
import { decodeJoinToken } from '@incus/client/join-token.js';
import type { Store } from '@incus/db/store/store.js';
import { asksForWitness } from '@incus/api/cluster/witness.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { fingerprintOfPem, MemberIdentity, ServerCertificate } from '../../core/member/certificate.js';
import { StoreOf } from '../../core/store.port.js';
import { contentOf } from './applicant-content.js';
import type { Application } from '../../core/member/joining-messages.js';
import { Introducers } from './introducers.js';
import { logAddressFor } from '../log/member-log.js';
import { ownPartsOf } from './own-parts.js';
import { ownVersion } from '../members/own-version.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { JoinExamination } from './join-examination.js';
import { JoinEntry } from './join-entry.js';
import { JoinPromotions } from './join-promotions.js';

/**
 * Makes this server a member of an existing cluster. It keeps its instances, volumes, images and pools (see `OwnContent`), and discards the
 * rest of its database.
 */
@Injectable()
export class ClusterJoin {
  constructor(
    @StoreOf private readonly store: Store,
    @MemberIdentity private readonly identity: ServerCertificate,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(JoinExamination) private readonly examination: JoinExamination,
    @Inject(JoinEntry) private readonly entry: JoinEntry,
    @Inject(JoinPromotions) private readonly promotions: JoinPromotions,
  ) {}

  /**
   * 1. Nothing changes before both sides have reported their problems.
   * 2. A failure before the last transaction is undone on both sides. That transaction makes this server a member and spends the token.
   * 3. After a crash, a record tells the next start what to undo, or to ask the cluster (`interrupted-join.ts`).
   * 4. No other operation may run during the join, since its database would be replaced under it.
   * @param put Has no token if this server was trusted before (`POST /1.0/certificates`).
   * @param operation The operation of this join.
   */
  async run(caller: Caller, put: ClusterPut, operation: Operation): Promise<void> {
    const token = put.cluster_token === '' ? undefined : decodeJoinToken(put.cluster_token);
    if (typeof token === 'string') throw invalid(`Invalid cluster join token: ${token}`);
    if (token !== undefined && fingerprintOfPem(put.cluster_certificate) !== token.fingerprint)
      throw invalid('The cluster certificate does not match the join token');
    const addresses = new Set([put.cluster_address, ...(token?.addresses ?? [])].filter((address) => address !== ''));
    const introducers = new Introducers([...addresses], put.cluster_certificate, this.identity);
    const application: Application = {
      secret: token?.secret ?? '',
      name: put.server_name === '' ? (token?.server_name ?? '') : put.server_name,
      address: put.server_address,
      raftAddress: logAddressFor(put.server_address),
      member: '',
      certificate: this.identity.certificate,
      ...ownVersion(),
      nowMs: clock.nowMs(),
      isListening: false,
      isWitness: asksForWitness(put.member_config),
      encryptionLack: await this.examination.encryptionLack(),
      content: this.store.readNow((view) => contentOf(view, this.thisMember)),
    };
    const own = this.store.readNow((view) => ownPartsOf(view, this.thisMember));
    try {
      await Undo.run(async (undo) => {
        const attempt = { caller, put, operation, introducers, application, own };
        await this.examination.examine(undo, attempt);
        await this.entry.enter(undo, attempt, await this.examination.getAdmitted(undo, attempt));
      });
    } finally {
      introducers.close();
    }
    await this.promotions.wait();
  }
}
