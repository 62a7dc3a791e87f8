/** Connections of one instance at the same time. Programs inside need a handful. */
const CONNECTIONS_MAX = 64;

interface Rate {
  /** So many at once after a rest. */
  readonly burst: number;
  readonly perSecond: number;
}
const REQUESTS: Rate = { burst: 200, perSecond: 100 };
/** More requests than can be answered within this time are not kept. */
const WAIT_MS_MAX = 1000;
/** Each is a transaction of the whole cluster. */
const CHANGES: Rate = { burst: 10, perSecond: 1 };

/** A supply that is used up by one, and fills again with time. */
class Supply {
  private left: number;

  constructor(
    private readonly rate: Rate,
    private atMs: number,
  ) {
    this.left = rate.burst;
  }

  /** @returns How long to wait until it is one's turn, in milliseconds; undefined, and takes nothing, if that is too long. */
  take(nowMs: number, waitMsMax: number): number | undefined {
    this.fill(nowMs);
    const waitMs = this.left >= 1 ? 0 : ((1 - this.left) / this.rate.perSecond) * 1000;
    if (waitMs > waitMsMax) return undefined;
    this.left -= 1;
    return waitMs;
  }

  isFull(nowMs: number): boolean {
    this.fill(nowMs);
    return this.left === this.rate.burst;
  }

  private fill(nowMs: number): void {
    this.left = Math.min(this.rate.burst, this.left + ((nowMs - this.atMs) / 1000) * this.rate.perSecond);
    this.atMs = nowMs;
  }
}

interface Account {
  connections: number;
  readonly requests: Supply;
  readonly changes: Supply;
}

/** What one instance may ask of the daemon, so that there is enough left for everybody else. */
export class GuestAllowances {
  private readonly accounts = new Map<number, Account>();

  constructor(private readonly nowMs: () => number) {}

  /** @returns Undefined when there are too many; else what ends the connection's part. */
  connect(instanceId: number): (() => void) | undefined {
    const account = this.accounts.get(instanceId) ?? this.open(instanceId);
    if (account.connections >= CONNECTIONS_MAX) return undefined;
    account.connections += 1;
    return () => void (account.connections -= 1);
  }

  /** @returns How long an answer has to wait, in milliseconds; undefined when there are too many already. */
  request(instanceId: number): number | undefined {
    return (this.accounts.get(instanceId) ?? this.open(instanceId)).requests.take(this.nowMs(), WAIT_MS_MAX);
  }

  mayChange(instanceId: number): boolean {
    return (this.accounts.get(instanceId) ?? this.open(instanceId)).changes.take(this.nowMs(), 0) !== undefined;
  }

  /** An account that is as good as new is forgotten when the next one is opened. */
  private open(instanceId: number): Account {
    const nowMs = this.nowMs();
    for (const [id, { connections, requests, changes }] of this.accounts)
      if (connections === 0 && requests.isFull(nowMs) && changes.isFull(nowMs)) this.accounts.delete(id);
    const account = { connections: 0, requests: new Supply(REQUESTS, nowMs), changes: new Supply(CHANGES, nowMs) };
    this.accounts.set(instanceId, account);
    return account;
  }
}
