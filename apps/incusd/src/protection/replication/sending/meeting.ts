import { conflict } from '@incus/base/fault.js';

/** A barrier for parties that can fail: each of them must join or leave. */
export class Meeting<Item, Result> {
  private readonly missing: Set<number>;
  private readonly items: Item[] = [];
  private readonly result: Promise<Result>;
  private begin = (): void => undefined;

  /** @param act Called once, with what the parties have brought, when none is missing. */
  constructor(parties: readonly number[], act: (items: readonly Item[]) => Result) {
    this.missing = new Set(parties);
    this.result = new Promise<void>((resolve) => (this.begin = resolve)).then(() => act(this.items));
  }

  async join(party: number, item: Item): Promise<Result> {
    if (!this.missing.has(party)) throw conflict('The update was given up');
    this.items.push(item);
    this.leave(party);
    return this.result;
  }

  /** The others no longer wait for this party. Safe to repeat. */
  leave(party: number): void {
    this.missing.delete(party);
    if (this.missing.size === 0 && this.items.length > 0) this.begin();
  }
}

export const barrierOf = (parties: readonly number[]): Meeting<void, void> => new Meeting<void, void>(parties, () => undefined);
