import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { Inject, Injectable } from '@nestjs/common';
import { Store } from '@incus/db/store/store.js';
import type { HeldObject } from '@incus/db/repositories/workflows/workflow-record.js';
import { faultFrom, invalid, notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import type { Subject } from '../core/subjects.js';
import type { Workflow, WorkflowKind } from '../../../core/workflows/workflow-kind.js';
import type { Caller } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import { ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { Workflows } from '../../../core/workflows/workflows.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { InstancePowerService } from '../../../instances/lifecycle/instance-power.service.js';
import { PLAIN_START } from '../../../instances/lifecycle/power-actions.js';
import { finishSwap, type PathSwap, removeStage } from './host-restores.js';
import { keptName } from './kept-data.js';

const SHUTDOWN_SECONDS = 120;
const GENERATION_KEY = 'volatile.uuid.generation';

interface RestoreState {
  /** The IDs of the instances that the workflow stops, in the order in which they start. */
  readonly stopped?: readonly number[];
  readonly followers?: Followers;
  readonly hasEnded?: boolean;
}

/** What has to follow the subject, which is restored once it no longer has this generation. */
interface Followers extends Pick<RestoreRequest, 'swaps' | 'suffix' | 'hasServices'> {
  readonly id: number;
  readonly generation: string;
  readonly users: readonly number[];
}

export interface RestoreRequest {
  readonly subject: Subject;
  /** They must not run. With `restarts`, those that do are stopped, and started again in this order. */
  readonly users: readonly InstanceRecord[];
  readonly restarts: boolean;
  /** Further services are replaced after the subject. */
  readonly hasServices: boolean;
  readonly swaps: readonly PathSwap[];
  /** See `finishSwap`. */
  readonly suffix: string | undefined;
  /** Fills the stages of `swaps`, and replaces the subject and its volumes in one change of the engine. */
  readonly replace: () => Promise<void>;
  readonly signal: AbortSignal;
}

type Restore = Workflow<RestoreState, Caller>;

/** The steps of a restore in place. */
@Injectable()
export class RestoreWorkflow {
  readonly kind: WorkflowKind<RestoreState, Caller, RestoreRequest> = {
    name: 'restore-in-place',
    recoveryTitle: 'Starting instance after a restore',
    advice: 'If an instance stays stopped, repeat the restore, and start it',
    isLocal: true,
    recoveryContext: (daemon) => daemon,
    steps: [
      {
        name: 'stop',
        do: (workflow, request) => this.stop(workflow, request),
        undo: (workflow) => this.startAgain(workflow),
        isTemporary: true,
      },
      {
        name: 'replace',
        do: (workflow, request) => this.replace(workflow, request),
        undo: (workflow) => this.finishOrDiscard(workflow),
        isTemporary: true,
      },
    ],
  };

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
  ) {}

  run(caller: Caller, request: RestoreRequest): Promise<void> {
    const { subject, signal } = request;
    const objects = [{ type: subject.kind, id: subject.id }];
    return this.workflows.run(this.kind, { project: caller.project, objects: () => objects, signal, state: {}, context: caller, request });
  }

  private async stop(workflow: Restore, { users, restarts, signal }: RestoreRequest): Promise<void> {
    if (!restarts) return;
    const held = users.map(({ id }): HeldObject => ({ type: 'instance', id }));
    await workflow.hold(held, { pausesRestarts: true });
    const running = users.flatMap(({ id, name }) => {
      const instance = this.findHere(id);
      if (instance === undefined) throw notFound(`Instance ${quote(name)} was moved or deleted`);
      if (!this.runtime.isRunning(id) && !isBetweenRestarts(instance.config)) return [];
      if (instance.ephemeral) throw invalid(`Instance ${quote(name)} is ephemeral, so a stop would delete it. Restore it under a new name`);
      return [instance];
    });
    await workflow.save({ stopped: running.map(({ id }) => id) });
    for (const instance of running.toReversed()) {
      await this.shutDown(workflow.context, instance);
      signal.throwIfAborted();
    }
  }

  /** It takes no signal: a cancel would end only the wait, and the guest would power off after the undo. */
  private async shutDown(caller: Caller, instance: InstanceRecord): Promise<void> {
    const stop = { ...PLAIN_START, action: 'stop', timeout: SHUTDOWN_SECONDS };
    await this.power.apply(caller, instance, stop, new AbortController().signal).catch((error: unknown) => {
      // A service may end by itself when a different one stops.
      if (this.runtime.isRunning(instance.id)) throw error;
    });
  }

  private async replace(workflow: Restore, { subject: { id }, users, swaps, suffix, hasServices, replace }: RestoreRequest): Promise<void> {
    if (swaps.length === 0 && !hasServices) return replace();
    const generation = this.findHere(id)?.config[GENERATION_KEY] ?? '';
    await workflow.save({ followers: { id, generation, swaps, suffix, hasServices, users: users.map((one) => one.id) } });
    await replace();
    await workflow.save({ hasEnded: true });
  }

  private async finishOrDiscard(workflow: Restore): Promise<string | undefined> {
    const { followers, hasEnded, stopped = [] } = workflow.state;
    if (followers === undefined) return undefined;
    const { id, generation, swaps, suffix, users, hasServices } = followers;
    if ((this.findHere(id)?.config[GENERATION_KEY] ?? generation) === generation) {
      for (const swap of swaps) await removeStage(swap);
      return undefined;
    }
    // After a crash they may have started on the former content, which is then kept in any case.
    const running = users.filter((one) => this.runtime.isRunning(one));
    // A newer version of a service could migrate the restored data.
    const isMixed = hasServices && !hasEnded;
    await workflow.save({ stopped: isMixed ? [] : users.filter((one) => stopped.includes(one) || running.includes(one)) });
    for (const instance of running.toReversed().flatMap((one) => this.findHere(one) ?? [])) await this.shutDown(workflow.context, instance);
    for (const swap of swaps) await finishSwap(swap, suffix ?? (running.length > 0 ? keptName() : undefined));
    return isMixed ? 'The stack stays stopped, because only some of its services are restored' : undefined;
  }

  /** One that fails to start does not keep the others down. */
  private async startAgain({ state: { stopped = [] }, context }: Restore): Promise<void> {
    const failures: Error[] = [];
    for (const instance of stopped.flatMap((id) => this.findHere(id) ?? [])) {
      if (this.runtime.isRunning(instance.id)) continue;
      await this.power.ensureRunning(context, instance, new AbortController().signal).catch((error: unknown) => {
        failures.push(faultFrom(`Instance ${quote(instance.name)} did not start again`, error));
      });
    }
    if (failures[0] !== undefined) throw failures[0];
  }

  private findHere(id: number): InstanceRecord | undefined {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    return instance?.nodeId === this.thisMember.id ? instance : undefined;
  }
}
