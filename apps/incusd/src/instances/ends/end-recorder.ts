import { Inject, Injectable } from '@nestjs/common';
import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { addDeletion } from '@incus/db/repositories/instances/instance-ends.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import { writeEach } from '../../core/batched-writes.js';
import { clock } from '../../core/clock.js';
import { type Auditor, AuditorOf } from '../../core/http/auditor.port.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import type { EndCause } from '../core/end-cause.js';
import { AuditPace } from './audit-pace.js';
import { endFacts, isOwnAction, ownActionOf } from './end-facts.js';
import { reasonOfWorkflow } from './workflow-reasons.js';

/** Ends that no other transaction has stored within this time share one. */
const GATHERED_MS = 1_000;
const RETRIED_MS = 5_000;

export interface Deletion {
  /** Call it before the instance's row is deleted. */
  writeTo(tx: Tx): void;
  /** Call it after the commit. */
  audit(): void;
}

/** Records why instances end, in the database and in the audit log. A stop never waits for that, and works without a quorum. */
@Injectable()
export class EndRecorder {
  private readonly listeners = new Set<(id: number, end: EndFacts) => void>();
  private readonly pace = new AuditPace();
  private isFailing = false;
  private readonly storing = new Loop(
    () => this.storeAll(),
    (err) => {
      if (!this.isFailing) this.log.warn({ err }, 'could not record why instances ended; retrying every 5 s');
      this.isFailing = true;
      this.storing.after(RETRIED_MS);
    },
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @AuditorOf private readonly auditor: Auditor,
    @Log private readonly log: Log,
  ) {}

  stop(): Promise<void> {
    return this.storing.stop();
  }

  /** Stores the pending ends at once. A failure is logged and retried. */
  flush(): Promise<void> {
    return this.storing.now();
  }

  /** @param output See `PendingEnd`. */
  note(instance: InstanceRecord, given: EndCause, output?: string): EndFacts {
    const cause: EndCause = { ...given, reason: this.workBehind(instance, given) ?? given.reason };
    const previous = this.last(instance.id);
    const end = this.store.readNow((view) => this.factsOf(view, instance, cause, cause.isRestart === true ? 'restart' : 'stop', previous));
    this.runtime.ends.add({ instance, end, output });
    this.storing.after(GATHERED_MS);
    if (isOwnAction(end) && this.pace.admits(instance.id, end, performance.now())) this.auditor.acted(ownActionOf(instance, end));
    for (const listener of this.listeners) listener(instance.id, end);
    return end;
  }

  deletion(instance: InstanceRecord, cause: EndCause): Deletion {
    const end = this.store.readNow((view) => this.factsOf(view, instance, cause, 'delete', undefined));
    return {
      writeTo: (tx) => {
        this.runtime.ends.writeTo(tx, instance.id);
        addDeletion(tx, instance, end);
      },
      audit: () => void (isOwnAction(end) && this.auditor.acted(ownActionOf(instance, end))),
    };
  }

  last(id: number): EndFacts | undefined {
    return this.store.readNow((view) => this.runtime.ends.last(view, id));
  }

  /** @returns How to remove the listener. */
  onEnd(listener: (id: number, end: EndFacts) => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** The code that stops an instance may not know the larger work that it belongs to. */
  private workBehind(instance: InstanceRecord, { reason }: EndCause): EndCause['reason'] | undefined {
    if (reason === 'requested') return this.store.readNow((view) => reasonOfWorkflow(view, instance));
    return reason === 'move' && (this.thisMember.isEvacuating || this.thisMember.isEvacuated) ? 'evacuation' : undefined;
  }

  private factsOf(view: View, instance: InstanceRecord, cause: EndCause, action: string, previous: EndFacts | undefined): EndFacts {
    const location = this.thisMember.isClustered ? instance.location : '';
    return endFacts(view, cause, { at: clock.timestamp(), action, location, previous });
  }

  private async storeAll(): Promise<void> {
    const { ends } = this.runtime;
    const unstored = (): number[] => this.store.readNow((view) => ends.ids().filter((id) => ends.forgetStored(view, id)));
    await writeEach(this.store, unstored(), (tx, id) => ends.writeTo(tx, id));
    this.isFailing = false;
    if (unstored().length > 0) this.storing.after(GATHERED_MS);
  }
}
