const RESTARTS_MAX = 10;
const PERIOD_MS = 60_000;

/** `boot.autorestart` brings an instance back that ended by itself, but not for ever one that cannot run. */
export class AutomaticRestarts {
  private readonly recent = new Map<number, readonly number[]>();

  /** Counts a restart. @returns false when there were ten within a minute: then it has to stay as it is. */
  allow(instanceId: number, nowMs: number): boolean {
    const recent = (this.recent.get(instanceId) ?? []).filter((atMs) => nowMs - atMs < PERIOD_MS);
    const isAllowed = recent.length < RESTARTS_MAX;
    this.recent.set(instanceId, isAllowed ? [...recent, nowMs] : recent);
    return isAllowed;
  }
}
