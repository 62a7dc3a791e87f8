import type { AuditEntry } from '@incus/api/access/audit.js';
import { closeSync, existsSync, ftruncateSync, openSync, readFileSync, writeSync } from '@incus/drivers/host/lanes/blocking.js';

/**
 * What is not in the database yet, so that a daemon that is killed forgets nothing. A request adds two lines, one when it begins and
 * one when it ends: they are written at once and not synced, which costs microseconds.
 */
export class AuditJournal {
  private descriptor: number | undefined;

  constructor(private readonly path: string) {}

  /** What an earlier daemon left, by key: of each entry the last state. */
  read(): ReadonlyMap<string, AuditEntry> {
    if (!existsSync(this.path)) return new Map();
    return new Map(readFileSync(this.path, 'utf8').split('\n').flatMap(entryIn));
  }

  /** Begins with an end of line: what was written before may have been cut off. */
  add(key: string, entry: AuditEntry): void {
    writeSync(this.opened(), `\n${JSON.stringify([key, entry])}`);
  }

  /** Forgets everything else. */
  keep(entries: Iterable<readonly [string, AuditEntry]>): void {
    ftruncateSync(this.opened());
    for (const [key, entry] of entries) this.add(key, entry);
  }

  close(): void {
    if (this.descriptor !== undefined) closeSync(this.descriptor);
    this.descriptor = undefined;
  }

  private opened(): number {
    this.descriptor ??= openSync(this.path, 'a', 0o600);
    return this.descriptor;
  }
}

/** @returns Nothing for a line that was cut off when the machine lost its power. */
function entryIn(line: string): [string, AuditEntry][] {
  try {
    return line === '' ? [] : [JSON.parse(line) as [string, AuditEntry]];
  } catch {
    return [];
  }
}
