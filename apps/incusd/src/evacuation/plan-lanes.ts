import { atOnce } from '@incus/base/at-once.js';
import type { InstancePlan } from '@incus/scheduler/evacuation.js';

/** A few transfers keep disk and network busy. More would only delay each of them. */
const AT_ONCE = 4;
/** A hand-over mostly waits for its guest to shut down. */
const HANDOVERS_AT_ONCE = 16;

/** Whether the instance changes members without a copy of its disks or its memory. */
export const isHandover = ({ instance, steps }: InstancePlan): boolean =>
  instance.isOnSharedStorage === true && steps.some((step) => step.kind === 'move' && step.isLive !== true && step.isRefresh !== true);

/** Runs several plans at a time. Hand-overs do not wait for transfers. */
export async function inLanes(plans: readonly InstancePlan[], run: (plan: InstancePlan) => Promise<void>): Promise<void> {
  const others = plans.filter((plan) => !isHandover(plan));
  await Promise.all([atOnce(others, AT_ONCE, run), atOnce(plans.filter(isHandover), HANDOVERS_AT_ONCE, run)]);
}
