import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { addEnd, findEnds, findLastEnd } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';

export interface PendingEnd {
  readonly instance: Pick<InstanceRecord, 'id' | 'createdAt' | 'nodeId'>;
  readonly end: EndFacts;
  /** Undefined unless the end is a failure. */
  readonly output: string | undefined;
}

/** Ends that may not be in the database yet. The transaction of a stop, a start or a deletion takes them along, so they need none. */
export class PendingEnds {
  /** Oldest first. */
  private readonly byInstance = new Map<number, readonly PendingEnd[]>();

  add(one: PendingEnd): void {
    this.byInstance.set(one.instance.id, [...this.of(one.instance.id), one]);
  }

  ids(): number[] {
    return [...this.byInstance.keys()];
  }

  /** Stored or not. */
  last(view: View, id: number): EndFacts | undefined {
    return this.unstored(view, id).at(-1)?.end ?? findLastEnd(view, id);
  }

  /** Safe to repeat. */
  writeTo(tx: Tx, id: number): void {
    for (const { end, output } of this.unstored(tx, id)) addEnd(tx, id, end, output);
  }

  /** @returns Whether the instance has ends left to store. */
  forgetStored(view: View, id: number): boolean {
    const left = this.unstored(view, id);
    if (left.length === 0) this.byInstance.delete(id);
    else this.byInstance.set(id, left);
    return left.length > 0;
  }

  private of(id: number): readonly PendingEnd[] {
    return this.byInstance.get(id) ?? [];
  }

  private unstored(view: View, id: number): readonly PendingEnd[] {
    const pending = this.of(id);
    const now = pending.length > 0 ? findInstanceById(view, id) : undefined;
    if (now === undefined) return [];
    const stored = new Set(findEnds(view, id).ends.map((end) => JSON.stringify(end)));
    const newer = pending.slice(pending.findLastIndex(({ end }) => stored.has(JSON.stringify(end))) + 1);
    // The member that has taken the instance from a fenced one has recorded the failover.
    const isTaken = ({ instance, end }: PendingEnd): boolean => end.reason === 'fence' && instance.nodeId !== now.nodeId;
    return newer.filter((one) => one.instance.createdAt === now.createdAt && !isTaken(one));
  }
}
