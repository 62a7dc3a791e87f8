import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Operation } from '../../core/operations/operation.js';

/** Each update is an event for all listeners. */
const SHOW_EVERY_MS = 1_000;
/** The log has all failures. */
const NAMED_FAILURES = 10;

/** Counts what one pass of healing has done, and shows it in the operation. */
export class HealingProgress {
  readonly counts = { found: 0, taken: 0, due: 0, started: 0, failed: 0 };
  private readonly failures: string[] = [];
  private shownAtMs = -Infinity;

  constructor(
    private readonly operation: Pick<Operation, 'updateMetadata'>,
    private readonly member: string,
    private readonly onProgress?: () => void,
  ) {}

  add(kind: keyof HealingProgress['counts'], count: number): void {
    this.counts[kind] += count;
    this.onProgress?.();
    if (performance.now() - this.shownAtMs >= SHOW_EVERY_MS) this.show();
  }

  fail(instance: string, reason: string): void {
    if (this.failures.length < NAMED_FAILURES) this.failures.push(`${instance}: ${reason}`);
    this.add('failed', 1);
  }

  show(): void {
    const { found, taken, due, started, failed } = this.counts;
    const text = `Member ${quote(this.member)}: ${taken} of ${found} instances taken, ${started} of ${due} started`;
    this.shownAtMs = performance.now();
    this.operation.updateMetadata({ healing_progress: failed === 0 ? text : `${text}, ${failed} failed` });
  }

  /** @throws Fault that names instances which did not start */
  requireAllStarted(): void {
    const more = this.counts.failed - this.failures.length;
    if (this.failures.length > 0)
      throw new Fault('internal', `Not started: ${this.failures.join('; ')}${more > 0 ? `; ${more} more` : ''}`);
  }
}
