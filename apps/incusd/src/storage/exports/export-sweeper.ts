import { Inject, Injectable } from '@nestjs/common';
import type { BackupRecord } from '@incus/db/repositories/storage/exports.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ConfirmedMs } from '@incus/base/clock.js';
import type { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { runScheduled } from '../../core/operations/scheduled-work.js';
import { StoreOf } from '../../core/store.port.js';
import type { ExportKind } from './export-kind.js';
import { Exports } from './exports.js';
import { listExports } from './list-exports.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

const HOUR_MS = 3600 * 1000;

/** At the start and once an hour, removes expired exports and measures those of earlier releases. */
@Injectable()
export class ExportSweeper {
  private kinds: readonly ExportKind[] = [];
  private readonly sweeps: Loop;
  private readonly stopping = new AbortController();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Exports) private readonly exports: Exports,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @TrustedClockOf trustedClock: TrustedClock,
  ) {
    this.sweeps = trustedClock.sweeps('could not delete expired backups', (nowMs) => this.expire(nowMs));
  }

  async start(kinds: readonly ExportKind[]): Promise<void> {
    this.kinds = kinds;
    await this.sweeps.now();
    this.sweeps.every(HOUR_MS);
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.sweeps.stop();
  }

  /** Deletes expired backups one by one. A failure does not stop the others. */
  async expire(nowMs: ConfirmedMs): Promise<void> {
    const isExpired = ({ expiresAt }: BackupRecord): boolean => expiresAt !== undefined && Date.parse(expiresAt) <= nowMs;
    const expired = await this.store.read((view) => listExports(view, this.kinds, this.thisMember.id, isExpired));
    await runScheduled(this.operations, {
      description: 'Cleaning up expired backups',
      items: expired,
      project: ({ project }) => project,
      name: ({ shown }) => shown,
      work: ({ kind, backup }) => this.exports.removeNow(undefined, kind, backup.ownerId, backup.name),
      stopping: this.stopping.signal,
    });
    const unmeasured = this.store.readNow((view) =>
      listExports(view, this.kinds, this.thisMember.id, () => true).filter(({ kind, backup }) => kind.table.lacksSize(view, backup.id)),
    );
    for (const found of unmeasured) await this.exports.measure(found);
  }
}
