import { Injectable } from '@nestjs/common';
import { countInstancesByMember } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import type { Commit, Revision, Store, View } from '@incus/db/store/store.js';
import { withoutKeptReady } from '@incus/db/repositories/instances/kept-ready.repository.js';
import { StoreOf } from '../../core/store.port.js';

/** How many instances each member has, without those that it keeps ready. It counts once, and then follows the commits. */
@Injectable()
export class InstanceCounts {
  private kept: { revision: Revision; readonly counts: Map<number, number> } | undefined;
  private isWatching = false;

  constructor(@StoreOf private readonly store: Store) {}

  /** @param view Of the store itself: no transaction, and no rehearsal. @returns By the ID of the member. */
  of(view: View): ReadonlyMap<number, number> {
    if (!this.isWatching) this.store.watch((commit) => this.hear(commit), { onGap: () => (this.kept = undefined) });
    this.isWatching = true;
    if (this.kept?.revision !== view.revision) this.kept = { revision: view.revision, counts: new Map(countInstancesByMember(view)) };
    return withoutKeptReady(view, this.kept.counts);
  }

  private hear({ revision, changes }: Commit): void {
    const { kept } = this;
    if (kept === undefined) return;
    if (revision <= kept.revision) {
      this.kept = undefined;
      return;
    }
    kept.revision = revision;
    const add = (nodeId: unknown, count: number): void =>
      void kept.counts.set(Number(nodeId), (kept.counts.get(Number(nodeId)) ?? 0) + count);
    for (const { table, before, after } of changes) {
      if (table !== 'instances') continue;
      if (before !== undefined) add(before['node_id'], -1);
      if (after !== undefined) add(after['node_id'], 1);
    }
  }
}
