import { Injectable } from '@nestjs/common';

/** A tree that the next update starts from, in a pool where a clone would be a whole copy. */
export interface Spare {
  readonly label: string;
  /** The mark of the copy. */
  readonly follows: string;
  /** The cells in which its disk may differ from that of the copy. */
  readonly cells: Set<number>;
  /** See `CopiedVolume.settledMs`. */
  settledMs: number | undefined;
}

/** Only in memory: after a crash nothing is known about a tree that was being written, and the sweeper removes it. */
@Injectable()
export class Spares {
  private readonly byKey = new Map<string, Map<number, Spare>>();

  /** @param key That of a row of `replicas`. @returns Its spares by the IDs of their volumes, to read and to change. */
  of(key: string): Map<number, Spare> {
    const spares = this.byKey.get(key) ?? new Map<number, Spare>();
    this.byKey.set(key, spares);
    return spares;
  }

  forget(key: string): void {
    this.byKey.delete(key);
  }
}
