import type { OwnerKey } from './owner-key.js';

/** Names of backups or snapshots that are chosen but not stored yet: two requests at the same time get two names. */
export class ReservedNames {
  private readonly names = new Map<OwnerKey, Set<string>>();

  of(owner: OwnerKey): readonly string[] {
    return [...(this.names.get(owner) ?? [])];
  }

  /** Reserves a name until `work` calls `release` or throws. */
  during<T>(owner: OwnerKey, name: string, work: (release: () => void) => T): T {
    const names = this.names.get(owner) ?? new Set();
    this.names.set(owner, names.add(name));
    const release = (): void => {
      if (names.delete(name) && names.size === 0) this.names.delete(owner);
    };
    try {
      return work(release);
    } catch (error) {
      release();
      throw error;
    }
  }
}
