import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import { type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { isMeantToRun } from '../../core/meant-to-run.js';
import { KnownPaths } from './known-paths.js';

/** Keeps an instance from starting without the data of its host paths, and lets it wait for them. */
@Injectable()
export class PathChecks {
  onWait = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(KnownPaths) readonly known: KnownPaths,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Must be called while holding the instance's lock. @throws Fault `invalid` */
  async require(caller: Caller | undefined, instance: InstanceRecord): Promise<void> {
    const { id } = instance;
    const reason = await this.known.whyMissing(instance);
    this.runtime.awaitingPaths.delete(id);
    if (reason === undefined) return;
    // As in Incus, the failed start of a stopped instance has no later effect. The restart of a stack is a stop and a start.
    const isWanted = caller === undefined || isMeantToRun(instance) || SERVICE_KEY in instance.config;
    if (isWanted && this.mayWait(instance)) {
      if (!isMeantToRun(instance))
        await this.store.transaction(async (tx) => patchInstanceConfig(tx, id, { 'volatile.last_state.power': 'RUNNING' }));
      this.runtime.awaitingPaths.set(id, reason);
      this.onWait();
    }
    throw invalid(reason, coded('no-source-path'));
  }

  mayWait({ id, nodeId }: InstanceRecord): boolean {
    return nodeId === this.thisMember.id && !this.thisMember.isEvacuated && !this.runtime.trials.has(id) && !this.runtime.isRunning(id);
  }

  async lacksPath(instance: InstanceRecord): Promise<boolean> {
    return (await this.known.whyMissing(instance)) !== undefined;
  }
}
