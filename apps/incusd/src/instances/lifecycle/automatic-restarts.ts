const RESTARTS_MAX = 10;
const PERIOD_MS = 60_000;

/** Limits the rate of `boot.autorestart`, so that an instance that keeps crashing stays stopped. */
export class AutomaticRestarts {
  private readonly recent = new Map<number, readonly number[]>();

  /** Counts a restart. @returns false if there were ten within the last minute. */
  allow(instanceId: number, nowMs: number): boolean {
    const recent = (this.recent.get(instanceId) ?? []).filter((atMs) => nowMs - atMs < PERIOD_MS);
    const isAllowed = recent.length < RESTARTS_MAX;
    this.recent.set(instanceId, isAllowed ? [...recent, nowMs] : recent);
    return isAllowed;
  }
}
