import { clock } from '../../../core/clock.js';

/** Limits the wait of the first party. */
export interface Patience {
  readonly ms: number;
  readonly onLate: (party: number) => void;
}

/** A barrier for parties that can fail: each of them must join or leave. */
export class Meeting<Item, Result> {
  private readonly missing: Set<number>;
  private readonly items: Item[] = [];
  private readonly result: Promise<Result>;
  private timer: NodeJS.Timeout | undefined;
  private begin = (): void => undefined;

  /** @param act Called with what the parties have brought, when none is missing. */
  constructor(
    parties: readonly number[],
    private readonly act: (items: readonly Item[]) => Result,
    private readonly patience?: Patience,
  ) {
    this.missing = new Set(parties);
    this.result = new Promise<void>((resolve) => (this.begin = resolve)).then(() => act(this.items));
  }

  /** A party that is not expected, or no longer, acts alone. */
  async join(party: number, item: Item): Promise<Result> {
    if (!this.missing.has(party)) return this.act([item]);
    this.items.push(item);
    this.timer ??= this.patience && clock.after(this.patience.ms, () => this.giveUp());
    this.leave(party);
    return this.result;
  }

  /** The others no longer wait for this party. Safe to repeat. */
  leave(party: number): void {
    this.missing.delete(party);
    if (this.missing.size > 0 || this.items.length === 0) return;
    clearTimeout(this.timer);
    this.begin();
  }

  private giveUp(): void {
    for (const party of this.missing) {
      this.patience?.onLate(party);
      this.leave(party);
    }
  }
}

export const barrierOf = (parties: readonly number[], patience?: Patience): Meeting<void, void> =>
  new Meeting<void, void>(parties, () => undefined, patience);
