import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type { BackupCheck } from '@incus/api/storage/backup-repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import { findSubject, hasDisk, shownName, type Subject } from '../core/subjects.js';
import { progressOf, type WorkOrder } from '../core/work-order.js';
import { listJobPlans } from '../jobs/job-plans.js';
import { DiskBackups } from '../making/disk-backups.js';

/** Compares disks with the checksums of their backups. restic cannot notice a block that was wrongly taken for unchanged. */
@Injectable()
export class SourceChecks {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
  ) {}

  /** Each disk that has a backup in the repository, on its member, one after the other. */
  async checkAll(order: WorkOrder): Promise<BackupCheck[]> {
    const plans = await this.store.read(listJobPlans);
    const checks: BackupCheck[] = [];
    for (const { subject, repositoryName, state } of plans.filter(({ kind }) => kind !== 'drill')) {
      if (
        subject === undefined ||
        subject.kind === 'bucket' ||
        !hasDisk(subject) ||
        repositoryName !== order.repository.name ||
        !state?.succeededAt
      )
        continue;
      order.signal.throwIfAborted();
      order.progress.say(`Comparing ${subject.name}`);
      const outcome = await this.check(subject, order).catch((error: unknown) => ({
        error: `Not compared: ${publicMessageOf(error)}`,
        note: '',
      }));
      checks.push({ kind: 'source', subject: shownName(subject), ...outcome });
    }
    return checks;
  }

  /** For another member. The operation's metadata has `outcome` at the end. */
  begin(wanted: Pick<Subject, 'kind' | 'id'>): Operation {
    return this.operations.begin(undefined, {
      description: 'Comparing a disk with its backup',
      project: '',
      cancellable: true,
      run: async (operation, signal) => {
        const subject = await this.store.read((view) => findSubject(view, wanted));
        const gone = { error: '', note: 'Not compared: it has been deleted' };
        operation.updateMetadata({ outcome: subject ? await this.checkHere(subject, { progress: progressOf(operation), signal }) : gone });
      },
    });
  }

  private async check(subject: Subject, order: WorkOrder): Promise<Outcome> {
    const node = subject.nodeId === undefined || subject.nodeId === this.thisMember.id ? undefined : this.peers.find(subject.nodeId);
    if (node === undefined) return this.checkHere(subject, order);
    const operation = await this.peers.call(node, 'compareDisk', { kind: subject.kind, id: subject.id });
    await this.peers.ended(node, operation);
    const ended = await this.peers.ask<OperationRecord>(node, { method: 'GET', path: `/1.0/operations/${operation.id}` });
    return ended.metadata?.['outcome'] as Outcome;
  }

  private async checkHere(subject: Subject, order: Pick<WorkOrder, 'progress' | 'signal'>): Promise<Outcome> {
    const wrong = await this.disks.compare(subject, order);
    if (wrong === undefined) return { error: '', note: 'Not compared: its changes since the last backup are not known' };
    const error = `${wrong} blocks have changed without a record of it, so its latest backups may be wrong. The next one will be right`;
    return { error: wrong === 0 ? '' : error, note: '' };
  }
}

type Outcome = Pick<BackupCheck, 'error' | 'note'>;
