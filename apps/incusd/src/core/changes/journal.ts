import { Injectable } from '@nestjs/common';
import { conflict, type Fault } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { journalKey } from '@incus/db/local/journal-table.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { LocalStoreOf } from '../store.port.js';
import { LOCK_TIMEOUT_MS, lockWait } from './lock-wait.js';
import { recordOf, rowOf } from './record-rows.js';
import { describe, type JournalRecord, type RecordKind } from './records.js';

/** Two records with the same key cannot be stored together. */
export const keyOf = (record: JournalRecord): string => JSON.stringify(journalKey(rowOf(record)));

/**
 * The records of this member's unfinished changes. A record is open while its change runs. Otherwise it is pending: a crash or a failure
 * has left it to recovery.
 */
@Injectable()
export class Journal {
  /** Held by the change or the recovery that works on a record. */
  private readonly locks = new Locks();
  private readonly opened = new Map<string, () => void>();
  /** The keys of the open records that have their row already. */
  private readonly written = new Set<string>();

  constructor(@LocalStoreOf private readonly local: LocalStore) {}

  /** Both open and pending records. */
  list<Kind extends RecordKind = RecordKind>(...kinds: readonly Kind[]): Extract<JournalRecord, { kind: Kind }>[] {
    const all = this.local.journal.list().flatMap((row) => recordOf(row) ?? []);
    const isWanted = (record: JournalRecord): boolean => kinds.length === 0 || kinds.some((kind) => kind === record.kind);
    return all.filter((record): record is Extract<JournalRecord, { kind: Kind }> => isWanted(record));
  }

  pending(): JournalRecord[] {
    // Each change asks several times, and mostly all rows are open ones.
    if (this.local.journal.count() === this.written.size) return [];
    return this.list().filter((record) => !this.isOpen(record));
  }

  isOpen(record: JournalRecord): boolean {
    return this.opened.has(keyOf(record));
  }

  /** The stored record with the same key. */
  find(record: JournalRecord): JournalRecord | undefined {
    const key = keyOf(record);
    return this.list().find((one) => keyOf(one) === key);
  }

  /** Resolves when the records would survive a power cut. Each must later be passed to {@link close} or {@link leave}. */
  async open(records: readonly JournalRecord[]): Promise<void> {
    const taken: JournalRecord[] = [];
    try {
      for (const record of records) {
        const busy = (): Fault => conflict(`An earlier ${describe(record)} is still running. Retry when it has ended`);
        this.opened.set(keyOf(record), await this.locks.acquire(keyOf(record), lockWait({ timeoutMs: LOCK_TIMEOUT_MS }, busy)));
        taken.push(record);
      }
      await this.write(...records);
    } catch (error) {
      for (const record of taken) this.leave(record);
      throw error;
    }
  }

  /** Replaces the stored records with the same keys. */
  async write(...records: readonly JournalRecord[]): Promise<void> {
    this.local.journal.put(...records.map(rowOf));
    for (const key of records.map(keyOf)) if (this.opened.has(key)) this.written.add(key);
    // A power cut also ends a frozen guest.
    if (records.some(({ kind }) => kind !== 'instance-freeze')) await this.local.journal.sync();
  }

  /** Not synced: a record that comes back after a power cut is recovered again. */
  close(record: JournalRecord): void {
    try {
      this.local.journal.delete(rowOf(record));
    } finally {
      this.leave(record);
    }
  }

  /** For deleted records that must not come back: their recovery would remove what is not ours. */
  sync(): Promise<void> {
    return this.local.journal.sync();
  }

  /** Makes an open record pending. */
  leave(record: JournalRecord): void {
    const key = keyOf(record);
    const release = this.opened.get(key);
    this.opened.delete(key);
    this.written.delete(key);
    release?.();
  }

  /** Runs `recover` if a record with this key is still pending when an earlier attempt has ended, and then deletes the record. */
  async resolve(record: JournalRecord, recover: (stored: JournalRecord) => Promise<void>): Promise<void> {
    if (this.isOpen(record)) return;
    await this.locks.run(keyOf(record), async () => {
      const stored = this.find(record);
      if (stored === undefined) return;
      await recover(stored);
      this.local.journal.delete(rowOf(stored));
    });
  }
}
