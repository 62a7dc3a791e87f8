import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { Settings } from '../../config/settings.js';
import { OperationsService } from '../../operations/operations.service.js';
import { HttpsListener } from '../../server/https-listener.js';
import { type StorageDrivers, StorageDriversOf } from '../../storage/pools/storage-drivers.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { backupProblems, lostPoolProblems, problemsHere, roomProblems } from './join-problems.js';
import { whileListening, wordsFor } from './reachability.js';
import { busyProblems, type JoinAttempt } from './join-attempt.js';
import type { Store } from '@incus/db/store/store.js';

/** Includes the member's attempt to reach this server, which may time out. */
const EXAMINE_MS = 20_000;

/** The first step of a join: collects the problems that this server and the cluster see. */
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
      ...lostPoolProblems(this.settings.paths, examination, own),
      ...(await problemsHere(examination, application.isWitness ? [] : (put.member_config ?? []), own, this.drivers)),
    ];
    if (problems.length === 1) throw new Fault('conflict', `This server cannot join: ${problems[0]}`);
    if (problems.length > 1) throw new Fault('conflict', ['This server cannot join:', ...problems].join('\n - '));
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
