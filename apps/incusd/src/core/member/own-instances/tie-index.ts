/** The instances of this member, and which of them have a tie in common. */
export class TieIndex {
  private readonly tiesById = new Map<number, readonly string[]>();
  private readonly idsByTie = new Map<string, Set<number>>();

  has(id: number): boolean {
    return this.tiesById.has(id);
  }

  ids(): Iterable<number> {
    return this.tiesById.keys();
  }

  withTie(tie: string): Iterable<number> {
    return this.idsByTie.get(tie) ?? [];
  }

  /** @param ties Undefined: the instance is gone. @returns The ties that it no longer has. */
  set(id: number, ties: readonly string[] | undefined): string[] {
    const lost = (this.tiesById.get(id) ?? []).filter((tie) => ties?.includes(tie) !== true);
    for (const tie of lost) {
      this.idsByTie.get(tie)?.delete(id);
      if (this.idsByTie.get(tie)?.size === 0) this.idsByTie.delete(tie);
    }
    for (const tie of ties ?? []) this.idsByTie.set(tie, (this.idsByTie.get(tie) ?? new Set<number>()).add(id));
    if (ties === undefined) this.tiesById.delete(id);
    else this.tiesById.set(id, ties);
    return lost;
  }

  /** Adds an instance to `group`, with all that are tied to it directly or through others. */
  addGroup(group: Set<number>, first: number): void {
    if (group.has(first)) return;
    group.add(first);
    // The loop also visits the ties that it adds.
    const ties = new Set(this.tiesById.get(first));
    for (const tie of ties) {
      for (const id of this.withTie(tie)) {
        group.add(id);
        for (const more of this.tiesById.get(id) ?? []) ties.add(more);
      }
    }
  }
}
