import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, notFound } from '@incus/base/fault.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { InstancePowerService } from '../../../instances/lifecycle/instance-power.service.js';
import { PLAIN_START } from '../../../instances/lifecycle/power-actions.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import type { Workflow, WorkflowKind } from '../../../core/workflows/workflow-kind.js';
import { Workflows } from '../../../core/workflows/workflows.js';
import type { Subject } from '../core/subjects.js';

const SHUTDOWN_SECONDS = 120;

interface RestoreState {
  /** The ID of the instance, if the workflow stops it. */
  readonly stopped?: number;
}

interface RestoreRequest {
  readonly subject: Subject;
  /** A running instance is stopped for the restore, and started again. */
  readonly restarts: boolean;
  /** One change of the engine, which takes effect whole or not at all. */
  readonly replace: () => Promise<void>;
  readonly signal: AbortSignal;
}

/** The steps of a restore in place. */
@Injectable()
export class RestoreWorkflow {
  readonly kind: WorkflowKind<RestoreState, Caller, RestoreRequest> = {
    name: 'restore-in-place',
    recoveryTitle: 'Starting instance after a restore',
    advice: 'If the instance stays stopped, start it',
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
        do: (_, request) => request.replace(),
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

  private async stop(workflow: Workflow<RestoreState, Caller>, { subject, restarts, signal }: RestoreRequest): Promise<void> {
    if (subject.kind !== 'instance' || !restarts) return;
    await workflow.hold([], { pausesRestarts: true });
    const instance = this.findHere(subject.id);
    if (instance === undefined) throw notFound(`Instance ${quote(subject.name)} was moved or deleted`);
    if (!this.runtime.isRunning(instance.id) && !isBetweenRestarts(instance.config)) return;
    if (instance.ephemeral)
      throw invalid(`Instance ${quote(instance.name)} is ephemeral, so a stop would delete it. Restore it under a new name`);
    await workflow.save({ stopped: instance.id });
    // A cancel would end only the wait, and the guest would power off after the undo.
    await this.power.apply(
      workflow.context,
      instance,
      { ...PLAIN_START, action: 'stop', timeout: SHUTDOWN_SECONDS },
      new AbortController().signal,
    );
    signal.throwIfAborted();
  }

  private async startAgain({ state, context }: Workflow<RestoreState, Caller>): Promise<void> {
    const instance = state.stopped === undefined ? undefined : this.findHere(state.stopped);
    if (instance === undefined || this.runtime.isRunning(instance.id)) return;
    await this.power.apply(context, instance, PLAIN_START, new AbortController().signal).catch((error: unknown) => {
      throw faultFrom(`Instance ${quote(instance.name)} did not start again`, error);
    });
  }

  private findHere(id: number): InstanceRecord | undefined {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    return instance?.nodeId === this.thisMember.id ? instance : undefined;
  }
}
