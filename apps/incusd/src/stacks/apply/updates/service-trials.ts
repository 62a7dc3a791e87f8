/** The waits that decide whether an update works. */
import type { ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import { completionStep, startSteps, trialStep } from '../kinds/instance-steps.js';
import type { Capture } from './checkpoint-instant.js';
import { forAll } from './checkpoint-requests.js';

const isMeantToRun = ({ state, image }: ApplyObject): boolean => (state === '' ? image !== '' : state !== 'stopped');

/** @param working The names of the services that must still work. One that was unwell, and has not changed, says nothing about the update. */
export async function awaitServices(run: Run, plan: ApplyPlan, objects: readonly ApplyObject[], working: readonly string[]): Promise<void> {
  run.progress('Waiting for the services');
  await forAll(objects, async (object) => {
    if (object.kind !== 'instance') return;
    const hasStarted = plan.changes.some((one) => objectUrl(one) === objectUrl(object) && one.steps.some(({ type }) => type === 'start'));
    // A service that ran, and has a health check, is no job.
    const mustStay = working.includes(object.name) && 'healthcheck.command' in object.config;
    if (hasStarted) await run.steps.take(object.state === 'once' ? completionStep(object) : trialStep(object, { mustStay }));
    else if (working.includes(object.name) && object.state === 'running') await run.steps.take(trialStep(object, { seconds: 0 }));
  });
}

/** Their trial ends as soon as they are healthy, because clients wait for the verdict. */
export async function startWaiting(run: Run, { waiting, working }: Capture): Promise<void> {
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
