import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import type { WorkflowRecord } from '@incus/db/repositories/workflows/workflow-record.js';
import { hasSameHolder, insertWorkflow, listWorkflows, updateWorkflow } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { daemonIn, DEFAULT_PROJECT } from '../access/caller.js';
import { type Lifecycle, LifecycleOf } from '../lifecycle.js';
import { Log } from '../log.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { StoreOf } from '../store.port.js';
import { type Claim, ObjectHolds } from './object-holds.js';
import { RunningWorkflow, storedNameOf } from './running-workflow.js';
import type { WorkflowKind } from './workflow-kind.js';

export interface WorkflowStart<State, Context, Request> extends Claim {
  readonly project: string;
  /** Identifies the run. Default: a random ID. */
  readonly operation?: string;
  readonly state: State;
  readonly context: Context;
  readonly request: Request;
}

const withLines = (error: unknown, lines: readonly string[]): unknown =>
  lines.length === 0 ? error : new Fault('internal', [messageOf(error).trimEnd(), ...lines].join('\n'), EVERYDAY, { cause: error });

/** Runs workflows on this member (decision 97). */
@Injectable()
export class Workflows {
  /** The IDs of the workflows that run in this process, by their `operation`. A new one has no ID yet. */
  private readonly running = new Map<string, number | undefined>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Inject(ObjectHolds) private readonly holds: ObjectHolds,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  /** False while the daemon stops, and while it starts instances, which a recovery must not race. */
  get mayRecover(): boolean {
    return this.lifecycle.phase === 'ready' && !this.lifecycle.instancesAreStarting;
  }

  /** Also if the leader has suspended it, and its step has not noticed that yet. */
  runsHere({ id, operation }: WorkflowRecord): boolean {
    return this.running.has(operation) || [...this.running.values()].includes(id);
  }

  /** Waits for the objects, and takes the steps. @throws After the steps were undone, or left to a recovery */
  async run<State, Context, Request>(
    kind: WorkflowKind<State, Context, Request>,
    start: NoInfer<WorkflowStart<State, Context, Request>>,
  ): Promise<void> {
    const { project, state, operation = randomUUID() } = start;
    const step = storedNameOf(kind.steps[0] ?? { name: '' });
    const fields = { kind: kind.name, project, nodeId: this.thisMember.id, operation, step, state, pausesRestarts: false };
    await this.whileRunning(operation, async () => {
      const { record, replaced } = await this.holds.take(start, (tx, objects, former) => ({
        record: insertWorkflow(tx, { ...fields, objects }),
        replaced: former,
      }));
      this.running.set(operation, record.id);
      const workflow = new RunningWorkflow(this.store, this.holds, kind, record, start.context);
      try {
        await workflow.doSteps(start.request);
      } catch (error) {
        throw withLines(error, await this.undo(kind, workflow, workflow.isPreparing ? replaced : undefined));
      }
      await workflow.undoSteps('success');
      await workflow.end().catch((error: unknown) => {
        throw faultFrom('The change was made, but may be undone, because its end was not recorded', error);
      });
    });
  }

  /** Begins the operation that recovers a workflow of this member. After the last attempt the workflow is gone, also if that fails. */
  recover(kind: WorkflowKind, found: WorkflowRecord, isLastAttempt: boolean): Operation {
    const project = found.project ?? DEFAULT_PROJECT;
    const attempt = async (operation: Operation): Promise<void> => {
      const record = await this.reassign(found, { nodeId: found.nodeId, operation: operation.id });
      if (record === undefined) return;
      const context = kind.recoveryContext(daemonIn(project), operation);
      const workflow = new RunningWorkflow(this.store, this.holds, kind, record, context, isLastAttempt);
      try {
        operation.updateMetadata({ outcome: await workflow.undoSteps('interruption') });
      } catch (error) {
        await this.logFailure(isLastAttempt && this.mayRecover ? workflow.end() : workflow.suspend());
        throw error;
      }
      await workflow.end();
    };
    return this.operations.begin(undefined, {
      description: kind.recoveryTitle,
      project,
      outlastsDrain: true,
      run: (operation) => this.whileRunning(operation.id, () => attempt(operation)),
    });
  }

  /** @returns Undefined if its holder has changed since it was read. */
  reassign(found: WorkflowRecord, holder: Pick<WorkflowRecord, 'nodeId' | 'operation'>): Promise<WorkflowRecord | undefined> {
    return this.store.transaction(async (tx) => {
      const current = listWorkflows(tx).find(({ id }) => id === found.id);
      if (current === undefined || !hasSameHolder(tx, found)) return undefined;
      updateWorkflow(tx, { ...current, ...holder });
      return { ...current, ...holder };
    });
  }

  /** @returns What became of the objects. */
  private async undo(
    kind: WorkflowKind,
    workflow: RunningWorkflow<unknown, unknown, unknown>,
    replaced?: WorkflowRecord,
  ): Promise<string[]> {
    try {
      const outcome = await workflow.undoSteps('failure');
      // A daemon that stops refuses the requests of the steps.
      if (this.lifecycle.phase !== 'stopping' || !workflow.needsRecovery) await this.logFailure(workflow.end(replaced));
      return outcome;
    } catch (error) {
      if (this.lifecycle.phase !== 'stopping') await this.logFailure(workflow.suspend());
      return [`The rollback failed too: ${messageOf(error)}`, kind.advice];
    }
  }

  private logFailure(write: Promise<void>): Promise<void> {
    return write.catch((err: unknown) => this.log.warn({ err }, 'could not release a workflow; a recovery follows'));
  }

  private async whileRunning(operation: string, work: () => Promise<void>): Promise<void> {
    this.running.set(operation, undefined);
    await work().finally(() => this.running.delete(operation));
  }
}
