/** What the model allows after some commands have run at the same time. */
import { isDeepStrictEqual } from 'node:util';
import { followNames } from './steps/backups.js';
import { reasonsToRefuse, type Step } from './steps/step.js';
import { type Archive, Impossible, type State, type World } from './world.js';

export interface Attempt {
  readonly step: Step;
  /** What the client said. */
  readonly result: 'succeeded' | 'failed' | 'unknown';
}

/** @param seen What the cluster shows afterwards. */
export function predict(state: State, steps: readonly Step[], seen: World): State | Impossible {
  const { world, archive } = structuredClone(state);
  try {
    for (const step of steps) {
      const before = { ...world, instances: { ...world.instances }, volumes: structuredClone(world.volumes) };
      step.effect(world, archive, seen);
      followNames(before, { world, archive }, step);
    }
    return { world, archive };
  } catch (error) {
    if (error instanceof Impossible) return error;
    throw error;
  }
}

/** The orders in which the commands may have taken effect: never one that failed, always one that succeeded. */
export function ordersOf(attempts: readonly Attempt[]): Step[][] {
  const [first, ...others] = attempts;
  if (first === undefined) return [[]];
  const without = ordersOf(others);
  const withFirst = without.flatMap((order) =>
    Array.from({ length: order.length + 1 }, (_, at) => [...order.slice(0, at), first.step, ...order.slice(at)]),
  );
  return { succeeded: withFirst, failed: without, unknown: [...without, ...withFirst] }[first.result];
}

/** Whether a command had to succeed, before and after the others. */
export function wasDue(state: State, step: Step, others: readonly Step[], seen: World): boolean {
  const after = predict(state, others, seen);
  // The prediction leaves open what the devices of a copy lead to.
  return [state, after instanceof Impossible ? after : { ...after, world: seen }].every(
    (before) =>
      !(
        before instanceof Impossible ||
        predict(before, [step], seen) instanceof Impossible ||
        reasonsToRefuse(step, before.world).length > 0
      ),
  );
}

/** Forgets the exports and backups whose content depends on the order or on an unknown outcome. */
export function certainArchive([first, ...others]: readonly [Archive, ...Archive[]]): Archive {
  const certain = structuredClone(first);
  for (const part of Object.keys(certain) as (keyof Archive)[])
    for (const [name, content] of Object.entries(certain[part]))
      if (others.some((other) => !isDeepStrictEqual(other[part][name], content))) delete certain[part][name];
  return certain;
}
