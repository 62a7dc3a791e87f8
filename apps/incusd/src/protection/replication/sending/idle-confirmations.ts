import { confirmCopies, type CopyConfirmation } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../../../core/log.js';
import { Loop } from '../../../core/loop.js';
import { slicesOf } from '../../../core/sliced-read.js';

/** The checks of a member's idle copies are due together, and most end within this time. */
const COLLECT_MS = 250;
/** Bounds the size of a log entry. The copies of one group always stay together. */
const GROUPS_MAX = 250;

/** Records many idle copies as current in one entry of the cluster's log. A confirmation that is lost is made again by the next check. */
export class IdleConfirmations {
  private readonly waiting: (readonly CopyConfirmation[])[] = [];
  private readonly loop: Loop;

  constructor(
    private readonly store: Pick<Store, 'transaction'>,
    log: Log,
  ) {
    this.loop = new Loop(
      () => this.commit(),
      (err) => log.debug({ err }, 'could not record that idle replicas are current'),
    );
  }

  /** @param group Copies of one instant. */
  add(group: readonly CopyConfirmation[]): void {
    this.waiting.push(group);
    this.loop.after(COLLECT_MS);
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  private async commit(): Promise<void> {
    for (const groups of slicesOf(this.waiting.splice(0), GROUPS_MAX)) {
      await this.store.transaction(async (tx) => {
        for (const group of groups) confirmCopies(tx, group);
      });
    }
  }
}
