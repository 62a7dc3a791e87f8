/** A transaction that others overtook, as every member reads it from the log. */
export interface Overtaken {
  /** Id of its first write-set; those that follow name it. */
  readonly first: string;
  /** How many of its write-sets were refused so far. */
  readonly times: number;
}

interface Place extends Overtaken {
  readonly rows: ReadonlySet<string>;
}

interface Waiting {
  readonly first: string;
  readonly rows: ReadonlySet<string>;
  readonly admitted: () => void;
}

/** How long everybody waits for whoever is first, twice as long each time it was overtaken: it may be far away. */
const GRACE_MS = 100;
const GRACE_DOUBLINGS_MAX = 5;
/** Overtaken so often by changes of other rows, it must have read what they change: then everybody waits for it. */
const TIMES_UNTIL_ALL_WAIT = 3;

/**
 * Advisory locks that order the transactions which change the same rows at the same time. Two changes of one row that do not know of each other cannot
 * both be certified, and whoever is nearest to the leader would win every time.
 *
 * 1. Of this member's transactions one at a time proposes to change a row.
 * 2. Those that were refused, on whichever member, go next, in the order in which the log refused them.
 *
 * Nothing but speed depends on it: certification decides. So members may disagree for a moment, and when whoever is first does
 * not come, everybody tries at once and a new order follows from that.
 */
export class RowLocks {
  /** Own transactions that may propose, and the rows they change. */
  private readonly going = new Map<string, ReadonlySet<string>>();
  /** The same by row. */
  private readonly taken = new Set<string>();
  /** Of all members, in the order of the log. */
  private readonly overtaken = new Map<string, Place>();
  private waiting: Waiting[] = [];
  /** The first of them, and until when it is waited for. */
  private awaited: { readonly place: Place; readonly untilMs: number } | undefined;
  /** Runs while somebody waits. */
  private timer: NodeJS.Timeout | undefined;

  /**
   * Undefined: it may propose, until `end`. Otherwise it resolves when it may, and the work has to run again before it does.
   * @param rows Names of the rows it changes.
   */
  admit(first: string, rows: ReadonlySet<string>): Promise<void> | undefined {
    // It waited for its locks, and what it changes may be something else now.
    const hadRows = this.release(first);
    if (this.mayGo(first, rows)) {
      this.go(first, rows);
      if (hadRows) this.next();
      return undefined;
    }
    const admitted = new Promise<void>((resolve) => this.waiting.push({ first, rows, admitted: resolve }));
    this.next();
    return admitted;
  }

  /** An own transaction was judged: others may propose. */
  end(first: string): void {
    if (this.release(first)) this.next();
  }

  /** An own transaction does not come again. */
  leave(first: string): void {
    this.end(first);
    this.through(first);
  }

  /** A transaction stops waiting for its locks. */
  withdraw(first: string): void {
    this.waiting = this.waiting.filter((one) => one.first !== first);
    this.leave(first);
  }

  /** The log refused a write-set, of whichever member. One that was refused before keeps its place. */
  refused({ first, times }: Overtaken, rows: ReadonlySet<string>): void {
    this.forgetAbsent();
    this.overtaken.set(first, { first, times, rows });
    this.next();
  }

  /** One that had been refused was certified, on whichever member. */
  through(first: string): void {
    if (this.overtaken.delete(first)) this.next();
  }

  /** @returns Whether it had any. */
  private release(first: string): boolean {
    const rows = this.going.get(first);
    if (rows === undefined) return false;
    this.going.delete(first);
    for (const row of rows) this.taken.delete(row);
    return true;
  }

  private go(first: string, rows: ReadonlySet<string>): void {
    this.going.set(first, rows);
    for (const row of rows) this.taken.add(row);
  }

  private next(): void {
    this.forgetAbsent();
    this.awaitFirst();
    const { waiting } = this;
    if (waiting.length === 0) return;
    this.waiting = [];
    for (const one of waiting) {
      if (this.mayGo(one.first, one.rows)) {
        this.go(one.first, one.rows);
        one.admitted();
      } else this.waiting.push(one);
    }
    this.watch();
  }

  private mayGo(first: string, rows: ReadonlySet<string>): boolean {
    this.forgetAbsent();
    for (const row of rows) if (this.taken.has(row)) return false;
    for (const place of this.overtaken.values()) {
      if (place.first === first) return true;
      if (place.times >= TIMES_UNTIL_ALL_WAIT) return false;
      for (const row of rows) if (place.rows.has(row)) return false;
    }
    return true;
  }

  private awaitFirst(): void {
    const [place] = this.overtaken.values();
    if (place === this.awaited?.place) return;
    const graceMs = GRACE_MS * 2 ** Math.min(place?.times ?? 0, GRACE_DOUBLINGS_MAX);
    this.awaited = place === undefined ? undefined : { place, untilMs: performance.now() + graceMs };
  }

  private forgetAbsent(): void {
    if (this.awaited === undefined || performance.now() < this.awaited.untilMs) return;
    this.awaited = undefined;
    this.overtaken.clear();
  }

  private watch(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.awaited === undefined || this.waiting.length === 0) return;
    this.timer = setTimeout(() => this.next(), this.awaited.untilMs - performance.now() + 1);
  }
}
