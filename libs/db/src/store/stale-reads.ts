import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * What somebody accepts who would rather be told what this member remembers than nothing: inside of `run`, reads that cannot ask
 * the cluster are answered from the replica as it is.
 *
 * Some 200 places read, and none of them has to know: that is why it surrounds them instead of being handed to each. It is one
 * request's, and ends with it, because what a request leaves behind (timers, shared work) goes on inside of `run`.
 */
export class StaleReads {
  private static readonly surrounding = new AsyncLocalStorage<StaleReads>();
  private isCutOff = false;
  private isOver = false;

  /**
   * @param ageMsMax What may be older is refused.
   * @param told How old an answer may be, in milliseconds: for each read that did without the cluster.
   */
  constructor(
    private readonly ageMsMax: number,
    private readonly told: (ageMs: number) => void,
  ) {}

  /** Undefined for almost everybody. */
  static get accepted(): StaleReads | undefined {
    const reads = StaleReads.surrounding.getStore();
    return reads?.isOver === false ? reads : undefined;
  }

  run<T>(work: () => T): T {
    return StaleReads.surrounding.run(this, work);
  }

  end(): void {
    this.isOver = true;
  }

  /** Asks once, and not again when there was no answer: a request reads several times. */
  async isConfirmed(ask: () => Promise<boolean>): Promise<boolean> {
    this.isCutOff ||= !(await ask());
    return !this.isCutOff;
  }

  accept(ageMs: number): boolean {
    if (ageMs > this.ageMsMax) return false;
    this.told(ageMs);
    return true;
  }
}
