import type { Event } from '@incus/api/server/event.js';

/** Tracks which lifecycle events a listener has seen, so that it can resume by revision without repeats. */
export class EventPosition {
  /** Everything up to here is known, whatever was heard. */
  private floor: number | undefined;
  private revision: number | undefined;
  /** What was heard of the newest revision, which may have more: the connection can break between two events of one change. */
  private readonly seen = new Set<string>();

  constructor(since: number | undefined) {
    this.floor = since;
  }

  /** Undefined: the server does not count, or nothing can be resumed. */
  get resumeFrom(): number | undefined {
    if (this.revision === undefined || this.floor === undefined) return this.floor;
    return Math.max(this.revision - 1, this.floor);
  }

  startAt(revision: number): void {
    this.floor ??= revision;
  }

  forget(): void {
    this.floor = undefined;
    this.revision = undefined;
    this.seen.clear();
  }

  isNew({ revision }: Event, text: string): boolean {
    // What changed nothing in the database is told while it happens, and never again.
    if (revision === undefined) return true;
    // A member that is behind what we know, and does not wait until it is there, tells it all again.
    if (revision <= (this.floor ?? 0) || revision < (this.revision ?? 0)) return false;
    if (revision !== this.revision) this.seen.clear();
    this.revision = revision;
    if (this.seen.has(text)) return false;
    this.seen.add(text);
    return true;
  }
}
