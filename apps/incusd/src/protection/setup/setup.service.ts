import { Inject, Injectable } from '@nestjs/common';
import type { ProtectionPlan, ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { SERVER } from '../../core/access/entitlements.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { FailoverOutlook } from '../status/failover-outlook.js';
import type { Change } from './changes.js';
import { SetupPlanner } from './setup-planner.js';
import { SetupWorkflow } from './setup-workflow.js';

/** Members take their leases a moment after healing is turned on. */
const PROOF_MS = 30_000;
const LOOK_MS = 500;

/** `POST /1.0/x-protection` and its plan. */
@Injectable()
export class ProtectionSetup {
  constructor(
    @Inject(SetupPlanner) private readonly planner: SetupPlanner,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(FailoverOutlook) private readonly outlook: FailoverOutlook,
    @Inject(SetupWorkflow) private readonly workflow: SetupWorkflow,
  ) {}

  async plan(caller: Caller, post: ProtectionPost): Promise<ProtectionPlan> {
    const { changes, notes, firstBackups } = await this.planner.plan(caller, post);
    return { changes: [...changes, ...firstBackups].map(({ text }) => text), notes };
  }

  async begin(caller: Caller, post: ProtectionPost): Promise<Operation> {
    const { changes, instances, firstBackups } = await this.planner.plan(caller, post);
    const enables = post.action === 'enable';
    const description = post.action === 'disable' ? 'Disabling protection' : 'Enabling protection';
    return this.runs.begin(caller, { description: post.action === 'limit-ports' ? 'Closing ports' : description }, async (run) => {
      const proof: Change = { text: 'Check the failover', make: () => this.untilAutomatic(run, instances) };
      await this.workflow.run(run, enables, instances, enables && instances.length > 0 ? [...changes, proof] : changes);
      await makeBackups(run, firstBackups);
    });
  }

  /** Success means what `incus protection list` calls automatic. */
  private async untilAutomatic({ caller, note }: Run, instances: readonly InstanceRecord[]): Promise<void> {
    for (const deadlineMs = performance.now() + PROOF_MS; ; await clock.sleep(LOOK_MS, caller.signal)) {
      const outlook = await this.outlook.all(may(caller, 'can_edit', SERVER));
      const found = instances.map(({ id, name }) => ({ name, ...outlook.get(id)?.outlook }));
      const lacking = found.find(({ status }) => status !== 'automatic');
      if (lacking === undefined) {
        for (const { name, member = '', reason } of found)
          note(`Instance ${quote(name)} fails over to ${quote(member)}${reason ? `. ${reason}` : ''}`);
        return;
      }
      if (performance.now() >= deadlineMs)
        throw new Error(`Instance ${quote(lacking.name)} would not fail over: ${lacking.reason ?? 'It is no longer replicated'}`);
    }
  }
}

/** A failed one does not keep the others from being made. */
async function makeBackups({ caller, steps, progress, note }: Run, backups: readonly Change[]): Promise<void> {
  const failures: string[] = [];
  for (const { text, make } of backups) {
    caller.signal.throwIfAborted();
    progress(text);
    await make(steps, caller.signal).catch((error: unknown) => failures.push(messageOf(error)));
  }
  if (failures.length > 0)
    throw new Error(
      `The protection is set up, but a first backup has failed. Remove the cause, and repeat the command: ${failures.join('. ')}`,
    );
  if (backups.length > 0) note('The first backups are stored');
}
