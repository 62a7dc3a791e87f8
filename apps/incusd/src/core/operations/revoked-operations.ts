import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { hasLostRight } from '../access/commit-rights.js';
import { Log } from '../log.js';
import { aligned, Loop } from '../loop.js';
import { StoreOf } from '../store.port.js';
import { OperationsService } from './operations.service.js';

const REVIEW_MS = 10_000;

/** Cancels the operations whose callers have lost the right to them. A migration or an upload to S3 has no commit that could refuse. */
@Injectable()
export class RevokedOperations {
  /** It rests while no operation runs. */
  readonly reviews: Loop;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log log: Log,
  ) {
    this.reviews = new Loop(
      () => this.review(),
      (err) => log.error({ err }, 'could not check the rights of running operations'),
    );
    operations.onRequestedWork = () => this.reviews.every(aligned(REVIEW_MS));
  }

  stop(): Promise<void> {
    return this.reviews.stop();
  }

  private review(): void {
    const running = this.operations.all().filter(({ isWork, isFinal }) => isWork && !isFinal);
    if (running.length === 0) this.reviews.cancel();
    for (const operation of running) {
      const { caller } = operation;
      // Also for those that cannot be cancelled: asking keeps the answers of OpenFGA current for their commits.
      const isRevoked = caller !== undefined && this.store.readNow((view) => hasLostRight(view, caller));
      if (isRevoked && operation.mayCancel) operation.cancel();
    }
  }
}
