import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, messageOf } from '@incus/base/fault.js';
import type { InstanceOutput } from '@incus/api/instances/instance-output.js';
import type { ApplyChange, ApplyOutcome } from '@incus/api/server/apply.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Caller } from '../../access/caller.js';
import { Settings } from '../../config/settings.js';
import { asCaller } from '../../http/own-requests.js';
import { Log } from '../../log.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { nameOf } from '../core/object-names.js';
import { type HeldSet, SetLocks } from './set-locks.js';

const OUTPUT_LINES = 10;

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
export class SetRuns {
  private readonly held = new WeakMap<Operation, HeldSet>();

  constructor(
    @Settings private readonly settings: Settings,
    @PeersOf private readonly peers: Peers,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(SetLocks) private readonly locks: SetLocks,
    @Log private readonly log: Log,
  ) {}

  /** @throws Fault `invalid` while the cluster has members of an earlier release */
  begin(
    asking: Caller,
    { description, project = asking.project, isConfidential = false }: RunSpec,
    work: (run: Run) => Promise<void>,
  ): Operation {
    this.peers.gate.require('stacks', 'apply on the server');
    return this.operations.begin(asking, {
      ...{ description, isConfidential, project, cancellable: true, outlastsDrain: true },
      // The operations that it begins wait for their slots.
      isAwaited: true,
      run: async (operation, signal) => {
        const [made, notes]: [NonNullable<ApplyOutcome['made']>[number][], string[]] = [[], []];
        const note = (text: string): void => void notes.push(text);
        const caller = { ...asking, signal, warn: note };
        const progress = (text: string): void => operation.updateMetadata({ apply_progress: text });
        try {
          await asCaller(this.settings.paths.socket, caller, (client) => {
            const explain = (url: string): Promise<string> => lastOutput(client, url);
            const steps = new ApplySteps(client, { explain, check: () => this.check(operation, signal) });
            const finalSteps = new ApplySteps(client, { explain, check: () => this.held.get(operation)?.check() });
            const record = (change: ApplyChange): void => void made.push({ ...nameOf(change), action: change.action });
            return work({ caller, operation, client, steps, finalSteps, note, progress, made: record });
          });
        } catch (error) {
          // The request that has failed was logged where it failed.
          throw error instanceof Fault ? error : new Fault('internal', messageOf(error), EVERYDAY, { cause: error });
        } finally {
          operation.updateMetadata({ made, notes } satisfies ApplyOutcome);
        }
      },
    });
  }

  /** Waits for the lock of the set. */
  async locked<T>({ caller, operation }: Run, set: string, work: (held: HeldSet) => Promise<T>): Promise<T> {
    const held = await this.locks.take(caller.project, set, operation, caller.signal);
    this.held.set(operation, held);
    try {
      return await work(held);
    } finally {
      this.held.delete(operation);
      await held.release().catch((err: unknown) => this.log.warn({ err, set }, 'could not release a set; its next run takes it over'));
    }
  }

  private check(operation: Operation, signal: AbortSignal): void {
    if (signal.aborted) throw new Error('The run was cancelled');
    this.held.get(operation)?.check();
  }
}

/** Empty for an instance that keeps no output, and for a caller who may not read it. */
async function lastOutput(client: IncusClient, stateUrl: string): Promise<string> {
  const url = stateUrl.replace(/\/state(?=\?|$)/, '/x-output');
  const [answer] = await Promise.allSettled([client.get<InstanceOutput>(url, { query: { tail: OUTPUT_LINES } })]);
  const text =
    answer.status === 'fulfilled'
      ? answer.value.value.text
          .replace(/(?![\n\t])\p{Cc}/gu, '')
          .trimEnd()
          .slice(-2000)
      : '';
  return text === '' ? '' : `. Its last output:\n${text.replace(/^/gm, '  | ')}\n`;
}
