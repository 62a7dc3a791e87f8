/** The forwards and load balancers of deleted services lead to their successors. `projects/stacks/forward-rule.ts` has kept them. */
import { messageOf } from '@incus/base/fault.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { setWaitingForwards, type WaitingForward, waitingForwardsOf } from '@incus/db/repositories/stacks/stack-forwards.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isSamePart } from '../../projects/stacks/forward-rule.js';
import { decidingServices } from '../../projects/stacks/policy-adoption.js';
import { serviceNameOf } from '../../projects/stacks/stack-layout.js';
import type { Run } from '../../projects/stacks/stack-operations.js';
import { leadingStep, rewindingStep } from './forward-steps.js';

interface Outcome {
  /** The names of the instances that the apply has created. */
  readonly created: readonly string[];
  /** A service that is missing now is gone for good. */
  readonly isPruned: boolean;
}

/** For a command that reads no file. */
const SAME_SERVICES: Outcome = { created: [], isPruned: false };

const titleOf = ({ balancer, listenAddress }: WaitingForward): string =>
  `The ${balancer ? 'load balancer' : 'forward'} of ${listenAddress}`;

/** Call it after the workflow. A forward that cannot be made stays for the next apply, with a note. */
export async function restoreForwards(store: Store, run: Run, set: string, { created, isPruned } = SAME_SERVICES): Promise<void> {
  run.checkStepsWith(() => undefined);
  const stackId = store.readNow((view) => findStack(view, run.caller.project, set))?.id ?? 0;
  const waiting = await store.read((view) => waitingForwardsOf(view, stackId));
  const services = waiting.length === 0 ? [] : store.readNow((view) => decidingServices(view, stackId));
  const named = (service: string): InstanceRecord | undefined => services.find((one) => serviceNameOf(one) === service);
  const gone = new Set(waiting.map(({ service }) => service).filter((service) => named(service) === undefined));
  const replacement = isPruned && gone.size === 1 && created.length === 1 ? services.find(({ name }) => name === created[0]) : undefined;
  for (const forward of waiting) {
    // One service for another of its image is a rename in the file. A different program must not get a public port unasked.
    const isRenamed = (replacement?.config[APPLY_KEYS.image] ?? '') === forward.image;
    const successor = named(forward.service) ?? (isRenamed ? replacement : undefined);
    if (successor === undefined && !isPruned) continue;
    try {
      if (successor === undefined) run.note(`${titleOf(forward)} has lost its target, the service ${quote(forward.service)}`);
      else await lead(store, run, forward, successor);
    } catch (error) {
      run.note(`${titleOf(forward)} does not lead to ${quote(forward.service)}: ${messageOf(error)}. The next apply tries again`);
      continue;
    }
    await store.transaction(async (tx) => {
      const others = waitingForwardsOf(tx, stackId).filter((one) => !isSamePart(one, forward));
      setWaitingForwards(tx, stackId, others);
    });
  }
}

async function lead(store: Store, run: Run, forward: WaitingForward, successor: InstanceRecord): Promise<void> {
  const step = await store.read((view) => leadingStep(view, forward, successor));
  if (step === undefined) return;
  await run.finalSteps.take(step);
  run.note(`${titleOf(forward)} leads to ${quote(successor.name)}`);
}

/** After a rollback, the ports that lead to the stack get their former targets. A port that was added or removed since stays so. */
export async function rewindForwards(store: Store, run: Run, stackId: number, former: readonly WaitingForward[]): Promise<void> {
  for (const forward of former) {
    const step = await store.read((view) => rewindingStep(view, forward, decidingServices(view, stackId)));
    if (step === undefined) continue;
    await run.finalSteps.take(step).then(
      () => run.note(`${titleOf(forward)} has its former target ports`),
      (error: unknown) => run.note(`${titleOf(forward)} is not rolled back: ${messageOf(error)}`),
    );
  }
}
