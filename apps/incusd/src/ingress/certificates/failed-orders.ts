import { markMended } from '@incus/db/repositories/ingress/acme-orders.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { NO_LEGO } from '@incus/drivers/acme/lego.js';
import { conditionsOf, NO_ADDRESS } from './order-conditions.js';
import type { DueOrder } from './order-plan.js';

const LOOKUPS = 10;
/** Some names have different addresses at each lookup. */
const FAILURES_MAX = 50;

/** Ends the back-off of a host whose DNS record has changed, or when lego has been installed or replaced. */
export class FailedOrders {
  private orders: readonly DueOrder[] = [];
  private next = 0;

  constructor(private readonly store: Store) {}

  /** @returns Whether there is something to check. */
  follow(due: readonly DueOrder[]): boolean {
    this.orders = due.filter(({ last }) => last?.state === 'failed' && last.failures < FAILURES_MAX);
    return this.orders.length > 0;
  }

  /** Checks the next few. */
  async check(): Promise<void> {
    const from = this.next < this.orders.length ? this.next : 0;
    this.next = from + LOOKUPS;
    await Promise.all(this.orders.slice(from, this.next).map((due) => this.checkOne(due)));
  }

  private async checkOne(due: DueOrder): Promise<void> {
    const { last } = due;
    const conditions = await conditionsOf(due);
    if (last === undefined || conditions === last.conditions || conditions === NO_LEGO) return;
    if (conditions !== NO_ADDRESS || last.conditions === NO_LEGO) await this.store.transaction(async (tx) => markMended(tx, last.id));
  }
}
