import type { Tx } from './store.types.js';

/** Ends a transaction's work when the block of a table is used up; the store reserves one and runs it again. */
export class IdsExhausted extends Error {
  constructor(readonly table: string) {
    super(`no reserved ids left for ${table}`);
  }
}

/**
 * Integer keys from blocks a member reserves, so that members inserting at the same time never choose the same key.
 * Reservations are rows of `id_blocks`: `next` is the first key nobody has reserved.
 */
export class IdAllocator {
  private readonly blocks = new Map<string, { next: number; end: number; size: number }>();

  /**
   * @param isUsed SQLite gives rows that are inserted without a key the next one, which a member may have reserved.
   * @throws IdsExhausted when the block is used up: the transaction must end, so that another can be reserved.
   */
  take(table: string, isUsed: (key: number) => boolean): number {
    const block = this.blocks.get(table);
    while (block !== undefined && block.next < block.end) {
      const key = block.next++;
      if (!isUsed(key)) return key;
    }
    throw new IdsExhausted(table);
  }

  /** Whoever took them has not used any: work that ended for want of other keys runs again, and needs as many. */
  giveBack(table: string, first: number): void {
    const block = this.blocks.get(table);
    if (block !== undefined) block.next = first;
  }

  /** What {@link reserveBlock} gave, once it is committed. A crash wastes what is left of it. */
  grant(table: string, start: number, count: number): void {
    this.blocks.set(table, { next: start, end: start + count, size: count });
  }

  /** Of the last block; 0 without one. */
  blockSize(table: string): number {
    return this.blocks.get(table)?.size ?? 0;
  }
}

/** Tables whose keys are taken from the sequence of another one, too. */
const SHARED: Readonly<Record<string, readonly string[]>> = { storage_volumes: ['storage_volumes_snapshots'] };

const tablesOf = (table: string): readonly string[] => [table, ...(SHARED[table] ?? [])];

/** Whether a row has the key that a member has reserved. */
export const isKeyUsed = (view: Pick<Tx, 'get'>, table: string, key: number): boolean =>
  tablesOf(table).some((one) => view.get(`SELECT 1 FROM "${one}" WHERE rowid = ?`, key) !== undefined);

/** The highest key of a table's sequence that a row has. 0: none. */
export const highestKey = (view: Pick<Tx, 'get'>, table: string): number =>
  Math.max(...tablesOf(table).map((one) => view.get<{ top: number | null }>(`SELECT MAX(rowid) AS top FROM "${one}"`)?.top ?? 0));

/** @returns The first of `count` keys that are nobody else's once the transaction is committed. */
export function reserveBlock(tx: Tx, table: string, count: number): number {
  // Rows inserted by hand (the operators' SQL shell, a restored dump) may be ahead of the reservations.
  const used = highestKey(tx, table);
  const reserved = tx.get<{ next: number }>('SELECT next FROM id_blocks WHERE table_name = ?', table)?.next ?? 1;
  const start = Math.max(reserved, used + 1);
  tx.run(
    'INSERT INTO id_blocks (table_name, next) VALUES (?, ?) ON CONFLICT (table_name) DO UPDATE SET next = excluded.next',
    table,
    start + count,
  );
  return start;
}
