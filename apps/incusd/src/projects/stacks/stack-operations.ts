import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, messageOf } from '@incus/base/fault.js';
import type { ApplyChange, ApplyOutcome } from '@incus/api/server/apply.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { OwnRequests } from '../../core/http/own-requests.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { nameOf } from './object-names.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { warningsOf } from '../../core/operations/operation-warnings.js';
import { watchInstance } from './instance-watch.js';
import { lastOutput } from './last-output.js';

/** One operation on a set. */
export interface Run {
  /** Its signal is that of the operation, so the run goes on when its client is gone. */
  readonly caller: Caller;
  readonly operation: Operation;
  /** Sends requests as the caller. */
  readonly client: IncusClient;
  /** They end when the run is cancelled. */
  readonly steps: ApplySteps;
  /** For the way back, which a cancel does not end. */
  readonly finalSteps: ApplySteps;
  /** Both then end when `check` throws. */
  readonly checkStepsWith: (check: () => void) => void;
  readonly made: (change: ApplyChange) => void;
  readonly note: (text: string) => void;
  readonly progress: (text: string) => void;
}

export interface RunSpec {
  readonly description: string;
  /** Of the operation. Default: that of the caller. */
  readonly project?: string;
  /** Its messages name objects of other projects. */
  readonly isConfidential?: boolean;
}

/** Runs work on a set as an operation. */
@Injectable()
export class StackOperations {
  constructor(
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @EventHubOf private readonly events: EventHub,
  ) {}

  begin(
    asking: Caller,
    { description, project = asking.project, isConfidential = false }: RunSpec,
    work: (run: Run) => Promise<void>,
  ): Operation {
    return this.operations.begin(asking, {
      description,
      isConfidential,
      project,
      cancellable: true,
      outlastsDrain: true,
      // The operations that it begins wait for their slots.
      isAwaited: true,
      run: async (operation, signal) => {
        const made: NonNullable<ApplyOutcome['made']>[number][] = [];
        const notes: string[] = [];
        const run = this.runOf({ ...asking, signal }, operation, (text) => void notes.push(text));
        try {
          await work({ ...run, made: (change) => void made.push({ ...nameOf(change), action: change.action }) });
        } catch (error) {
          // The request that has failed was logged where it failed.
          throw error instanceof Fault ? error : new Fault('internal', messageOf(error), EVERYDAY, { cause: error });
        } finally {
          operation.updateMetadata({ made, notes } satisfies ApplyOutcome);
        }
      },
    });
  }

  runOf(asking: Caller, operation: Operation, note = warningsOf(operation)): Run {
    const caller = { ...asking, warn: note };
    const client = this.requests.clientOf(caller);
    let checkWorkflow = (): void => undefined;
    const startTimes = new Map<string, number>();
    const stepsFor = (signal?: AbortSignal): ApplySteps =>
      new ApplySteps(client, {
        onStart: (url) => void startTimes.set(url, clock.nowMs()),
        explain: (url) => lastOutput(client, url, startTimes.get(url)),
        watch: (url) => watchInstance(this.events, url),
        check() {
          if (signal?.aborted === true) throw new Error('The run was cancelled');
          checkWorkflow();
        },
      });
    return {
      caller,
      operation,
      client,
      note,
      steps: stepsFor(caller.signal),
      finalSteps: stepsFor(),
      checkStepsWith: (check) => void (checkWorkflow = check),
      made: () => undefined,
      progress(text) {
        if (operation.render().metadata?.['apply_progress'] !== text) operation.updateMetadata({ apply_progress: text });
      },
    };
  }
}
