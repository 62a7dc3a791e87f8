import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { freshId } from '@incus/cluster/runtime/raft-log.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import type { MemberSettings } from '@incus/db/transfer/member-settings.js';
import { Settings } from '../../core/config/settings.js';
import type { Admission } from '../../core/member/joining-messages.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { ownLack } from '../../networks/mesh/mesh-keys.js';
import { HttpsListener } from '../../server/https-listener.js';
import { type StorageDrivers, StorageDriversOf } from '../../storage/pools/storage-drivers.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';
import { readFormerSettings } from '../members/former-settings.js';
import { backupProblems, lostPoolProblems, problemsHere, roomProblems } from './join-problems.js';
import { whileListening, wordsFor } from './reachability.js';
import { busyProblems, type JoinAttempt } from './join-attempt.js';
import type { Store } from '@incus/db/store/store.js';

/** Includes the member's attempt to reach this server, which may time out. */
const EXAMINE_MS = 20_000;
const ADMIT_MS = 60_000;

export interface Admitted {
  /** The id of this server in the cluster's log. */
  readonly member: string;
  readonly admission: Admission;
  readonly formerSettings: MemberSettings | undefined;
}

/** The first step of a join: collects the problems that this server and the cluster see, and gets admitted if there are none. */
@Injectable()
export class JoinExamination {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Settings private readonly settings: Settings,
    @Inject(HttpsListener) private readonly https: HttpsListener,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  encryptionLack(): Promise<string> {
    return ownLack(this.settings);
  }

  /** @throws Fault `conflict` with everything that is wrong */
  async examine(undo: Undo, { introducers, application, own, put, operation }: JoinAttempt): Promise<void> {
    const notListening = await this.listen(undo, put.server_address);
    const examination = await whileListening(application.raftAddress, async (problem) => {
      const isListening = notListening.length === 0 && problem === undefined;
      if (problem !== undefined) notListening.push(`This server cannot listen at ${application.raftAddress}: ${problem}`);
      return introducers.ask({ name: 'examine', request: () => ({ ...application, isListening }), timeoutMs: EXAMINE_MS });
    });
    const problems = [
      ...examination.problems,
      ...busyProblems(this.operations, operation),
      ...notListening,
      ...this.store.readNow(backupProblems),
      ...(await roomProblems(this.settings.paths.databases, examination)),
      ...(await lostPoolProblems(this.settings.paths, examination, own)),
      ...(await problemsHere(examination, application.isWitness ? [] : (put.member_config ?? []), own, this.drivers)),
    ];
    if (problems.length === 1) throw new Fault('conflict', `This server cannot join: ${problems[0]}`);
    if (problems.length > 1) throw new Fault('conflict', ['This server cannot join:', ...problems].join('\n - '));
  }

  /** From here on no other operation can begin. */
  async getAdmitted(undo: Undo, { introducers, application, operation }: JoinAttempt): Promise<Admitted> {
    this.operations.refuseBeside(operation);
    const formerSettings = await readFormerSettings(this.settings.paths);
    // A member that answered late may have admitted the previous id, and log ids are never reused.
    let member = '';
    undo.add('cancel the join request', () => introducers.hasJoined(member).then(() => undefined));
    const request = () => ({ ...application, member: (member = freshId()) });
    const admission = await introducers.ask({ name: 'admit', request, timeoutMs: ADMIT_MS });
    const [busy] = busyProblems(this.operations, operation);
    if (busy !== undefined) throw new Fault('conflict', `This server cannot join: ${busy}`);
    return { member, admission, formerSettings };
  }

  /** @returns Why this server cannot listen there. */
  private async listen(undo: Undo, address: string): Promise<string[]> {
    const before = this.local.config();
    const [api, cluster] = [before['core.https_address'] ?? '', before['cluster.https_address'] ?? ''];
    try {
      await this.https.listenOn({ api: api === '' ? address : api, cluster: address });
    } catch (error) {
      return [`This server cannot listen at ${address}: ${wordsFor(error)}`];
    }
    undo.add('restore the previous listener', () => this.https.listenOn({ api, cluster }));
    return [];
  }
}
