/** The waits that decide whether an update works. */
import { isApplication } from '@incus/api/instances/oci-config.js';
import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { ApplySteps } from '@incus/client/apply-steps.js';
import { clock } from '../../../core/clock.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { completionStep, startStep, startSteps, trialStep } from '../kinds/instance-steps.js';
import type { Observed } from './checkpoint-objects.js';
import { forAll } from './checkpoint-requests.js';
import { withDependencies } from './dependencies.js';

/** A service may fail for this long while those that it needs come up. */
const SETTLE_MS = 20_000;
const RETRY_MS = 1_000;

/** What the starts and the trials need of a checkpoint. See `Capture`. */
interface Stopped {
  readonly working: readonly string[];
  readonly started: readonly string[];
  readonly waiting: readonly Observed[];
  restarted: readonly Observed[];
}

const isMeantToRun = ({ state, image }: ApplyObject): boolean => (state === '' ? image !== '' : state !== 'stopped');

const isStartedBy = ({ changes }: ApplyPlan, object: ApplyObject): boolean =>
  changes.some((one) => objectUrl(one) === objectUrl(object) && one.steps.some(({ type }) => type === 'start'));

/** @param working The names of the services that must still work. One that was unwell, and has not changed, says nothing about the update. */
export async function awaitServices(run: Run, plan: ApplyPlan, objects: readonly ApplyObject[], working: readonly string[]): Promise<void> {
  run.progress('Waiting for the services');
  await forAll(objects, async (object) => {
    if (object.kind !== 'instance') return;
    // A service that ran, and has a health check, is no job.
    const mustStay = working.includes(object.name) && 'healthcheck.command' in object.config;
    if (isStartedBy(plan, object)) await run.steps.take(object.state === 'once' ? completionStep(object) : trialStep(object, { mustStay }));
    else if (working.includes(object.name) && object.state === 'running') await run.steps.take(trialStep(object, { seconds: 0 }));
  });
}

async function patiently(patienceMs: number, attempt: () => Promise<void>, isFinal: () => boolean): Promise<void> {
  for (const untilMs = performance.now() + patienceMs; ; await clock.sleep(RETRY_MS)) {
    try {
      return await attempt();
    } catch (error) {
      if (performance.now() >= untilMs || isFinal()) throw error;
    }
  }
}

/**
 * After an apply without a checkpoint, such as the first. A service that restarts may fail at first, if it has others to wait for.
 * @param services The application containers among the objects.
 */
export async function awaitStarted(run: Run, plan: ApplyPlan, services: readonly ApplyObject[], waitSeconds: number): Promise<void> {
  const isTried = (object: ApplyObject): boolean =>
    plan.changes.some((one) => objectUrl(one) === objectUrl(object) && one.steps.at(-1)?.type === 'wait');
  const started = services.filter((object) => isStartedBy(plan, object) && !isTried(object));
  if (started.length === 0) return;
  run.progress('Waiting for the services');
  const attempts = started.map((object) => {
    const mayRecover = isTrue(object.config['boot.autorestart']) && (services.length > 1 || waitSeconds > 0);
    const step = object.state === 'once' ? completionStep(object) : trialStep(object);
    const isFinal = (): boolean => !mayRecover || run.caller.signal.aborted;
    return patiently(waitSeconds * 1000 || SETTLE_MS, () => run.steps.take(step), isFinal);
  });
  const errors = (await Promise.allSettled(attempts)).flatMap((one) => (one.status === 'rejected' ? messageOf(one.reason).trimEnd() : []));
  if (errors.length > 0) throw new Error(`${errors.join('\n')}\nAll changes were made, and stay. Fix the cause, and apply again`);
}

/** Waits until a service works as it did before its stop. Only the command of an application ends when it fails. */
export function awaitWorking(run: Run, steps: ApplySteps, { object, instance }: Service): Promise<void> {
  const trial = trialStep(object, isApplication(instance.config) ? {} : { seconds: 0 });
  const attempt = async (): Promise<void> => {
    await steps.take(startStep(object));
    await steps.take(trial);
  };
  return patiently(SETTLE_MS, attempt, () => steps === run.steps && run.caller.signal.aborted);
}

/**
 * Starts the services that have stopped only for the checkpoint, and waits for them, because a new version expects them to be up.
 * @param pending The names of the services that the update has yet to start. Those that depend on one stay stopped.
 */
export async function startRestarted(run: Run, stopped: Stopped, pending: readonly string[]): Promise<void> {
  const { restarted, working, started } = stopped;
  const graph = restarted.map(({ object }) => object);
  const due = restarted.filter(({ object }) => !withDependencies(graph, [object.name]).some((name) => pending.includes(name)));
  stopped.restarted = restarted.filter((one) => !due.includes(one));
  const isAwaited = (name: string): boolean =>
    started.includes(name) || (working.includes(name) && due.some(({ object }) => object.name === name));
  for (const { object } of due)
    for (const step of startSteps({ ...object, depends_on: object.depends_on.filter(isAwaited) })) await run.steps.take(step);
  await forAll(
    due.filter(({ object }) => working.includes(object.name)),
    (service) => awaitWorking(run, run.steps, service),
  );
}

/** Their trial ends as soon as they are healthy, because clients wait for the verdict. */
export async function startWaiting(run: Run, { waiting, working }: Stopped): Promise<void> {
  for (const { object } of waiting)
    for (const step of startSteps({ ...object, depends_on: object.depends_on.filter((name) => working.includes(name)) }))
      await run.steps.take(step);
  await forAll(
    waiting.filter(({ object }) => working.includes(object.name)),
    ({ object }) => run.steps.take(trialStep(object, { seconds: 0 })),
  );
}

/** The services that a failed update has left already match their files, so no step of the plan waits for them. */
export async function awaitUnproven(run: Run, held: HeldStack, objects: readonly ApplyObject[]): Promise<void> {
  const { checkpoints } = held.record;
  const { last } = checkpoints;
  const names = last?.unproven ?? [];
  const services = objects.filter((one) => one.kind === 'instance' && names.includes(one.name) && isMeantToRun(one));
  if (last === undefined || services.length === 0) return;
  run.progress('Waiting for the services');
  await forAll(services, (one) => run.steps.take(one.state === 'once' ? completionStep(one) : trialStep(one)));
  const unproven = names.filter((name) => !services.some((one) => one.name === name));
  await held.update({ checkpoints: { ...checkpoints, last: { ...last, unproven } } });
}
