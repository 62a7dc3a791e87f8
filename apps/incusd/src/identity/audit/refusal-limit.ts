import type { AuditEntry } from '@incus/api/access/audit.js';
import { clock } from '../../core/clock.js';

/** So many refusals of one caller get a record of their own within the period, on each member. */
export const REFUSALS_MAX = 100;
/** The same for failed logins that name nobody, of all strangers together. */
export const STRANGER_REFUSALS_MAX = 10;
const PERIOD_MS = 3600_000;

/** The count of the others is recorded after this time, which doubles while the refusals go on. */
const FIRST_COUNT_MS = 2000;

interface Account {
  recorded: number;
  countAfterMs: number;
  /** The count that is not recorded yet. */
  open: { readonly key: string; count: number } | undefined;
}

export interface DroppedCounts {
  readonly newKey: () => string;
  /** The record of a count is new, or has changed. */
  readonly update: (key: string, entry: AuditEntry) => void;
  /** The record is final. */
  readonly finish: (key: string) => void;
}

/** Keeps a caller whose requests are refused from filling the audit log: beyond a limit, they are only counted. */
export class RefusalLimit {
  private readonly accounts = new Map<string, Account>();

  constructor(private readonly counts: DroppedCounts) {}

  /** @returns Whether the refusal gets a record. If not, it was counted. */
  admits(refusal: AuditEntry): boolean {
    const account = this.accountOf(`${refusal.protocol}/${refusal.user}`);
    if (account.recorded < (refusal.user === '' ? STRANGER_REFUSALS_MAX : REFUSALS_MAX)) {
      account.recorded++;
      return true;
    }
    const open = account.open ?? this.beginCount(account);
    open.count++;
    this.counts.update(open.key, { ...refusal, method: 'DROPPED', path: '/1.0/x-audit', project: '', objects: [String(open.count)] });
    return false;
  }

  private beginCount(account: Account): NonNullable<Account['open']> {
    const open = { key: this.counts.newKey(), count: 0 };
    account.open = open;
    clock.after(account.countAfterMs, () => {
      account.open = undefined;
      this.counts.finish(open.key);
    });
    account.countAfterMs *= 2;
    return open;
  }

  private accountOf(caller: string): Account {
    const known = this.accounts.get(caller);
    if (known !== undefined) return known;
    const account: Account = { recorded: 0, countAfterMs: FIRST_COUNT_MS, open: undefined };
    this.accounts.set(caller, account);
    clock.after(PERIOD_MS, () => this.accounts.delete(caller));
    return account;
  }
}
