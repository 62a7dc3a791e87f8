import { Layout } from './layout.js';
import { type Candidate, explain, type Placement, type Wish } from './placement.js';
import { Planner, type Planning, unsteered } from './planner.js';

/** `cluster.evacuate` of an instance, or what was asked for when the evacuation began. */
export type EvacuationMode = 'auto' | 'migrate' | 'live-migrate' | 'refresh-migrate' | 'stop' | 'stateful-stop' | 'force-stop';

/** Instances that move as one, with a short stop. */
export interface MovedGroup {
  /** In the order in which they start. */
  readonly ids: readonly number[];
  /** They return after a failed start, and the target starts them itself. */
  readonly isWayBack?: boolean;
}

/** What is done to one instance, in this order. Every step may be repeated. */
export type EvacuationStep =
  /** @param graceMs Time for a clean shutdown before the kill, in milliseconds; 0 kills at once. */
  | { readonly kind: 'stop'; readonly graceMs: number }
  /** Keeps its memory for the next start. */
  | { readonly kind: 'stateful-stop' }
  /** @param isLive It runs, and runs on. @param isRefresh It runs, stops for the last changes, and starts again. Default: it is stopped. */
  | { readonly kind: 'move'; readonly to: string; readonly isLive?: boolean; readonly isRefresh?: boolean; readonly group?: MovedGroup }
  | { readonly kind: 'start' };

export interface MovableInstance {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  /** The member it is on. */
  readonly location: string;
  /** `cluster.evacuate` with its profiles' values applied; `auto` when nothing is said. */
  readonly policy: EvacuationMode;
  /** What of it cannot go to another member. Undefined: everything can. */
  readonly bound: string | undefined;
  /** A move to a different member copies none of its volumes. */
  readonly isOnSharedStorage?: boolean;
  /** The IDs of the instances that move only together, its own among them. */
  readonly group?: readonly number[];
  readonly isRunning: boolean;
  /** It runs, and its memory can be saved or sent to another member. */
  readonly canMoveLive: boolean;
  /** A running container that asks to resume from its memory after a move with a short stop. */
  readonly keepsMemory?: boolean;
  /** Why that memory cannot be saved. */
  readonly memoryObstacle?: string | undefined;
  /** Members that cannot take its memory, as for their CPUs, by name, each with the reason. */
  readonly cpuRefusals?: ReadonlyMap<string, string> | undefined;
  /** It runs, or ran until its member or an evacuation ended it. */
  readonly ranBefore: boolean;
  /** It is one that starts with its member. */
  readonly startsByItself: boolean;
  /** It moves like any other, but once it is stopped it stays so. */
  readonly isStartProtected?: boolean;
  /** Time for a clean shutdown, in milliseconds. */
  readonly graceMs: number;
  readonly wish: Wish;
}

/** What an instance needs of the target of a live migration. */
export const liveWish = ({ wish, cpuRefusals }: MovableInstance): Wish => ({
  ...wish,
  unfit: wish.unfit === undefined ? cpuRefusals : new Map([...(cpuRefusals ?? []), ...wish.unfit]),
});

export interface InstancePlan {
  readonly instance: MovableInstance;
  readonly steps: readonly EvacuationStep[];
  /** Why these steps, for people. */
  readonly reason: string;
  /** It was to go, and no member will do. */
  readonly isStranded?: boolean;
}

export interface Evacuation {
  readonly plans: readonly InstancePlan[];
  /** Instances that ask for something this system cannot do, with what. Nothing is to be done while there are any. */
  readonly unsupported: readonly { readonly instance: MovableInstance; readonly what: string }[];
}

export interface EvacuationInput {
  /** The member that is to become empty. */
  readonly member: string;
  /** Those on it. */
  readonly instances: readonly MovableInstance[];
  /** Everybody else. */
  readonly candidates: readonly Candidate[];
  /** `auto` leaves it to each instance. */
  readonly mode: EvacuationMode;
  /** Another one was interrupted: what it stopped is to run where it goes. */
  readonly isResumed: boolean;
  /** Default: no instance has a label. */
  readonly layout?: Layout;
}

/** Where everything goes is decided here, so that it can be shown before it happens, and is spread as if it had already. */
export const planEvacuation = (input: EvacuationInput): Evacuation => unsteered(evacuationPlanning(input));

/** {@link planEvacuation}, with a question for each instance that moves. */
export function* evacuationPlanning(input: EvacuationInput): Planning<MovableInstance, Evacuation> {
  const { instances, candidates, mode, member, isResumed, layout = new Layout() } = input;
  const wantedFor = (instance: MovableInstance): Wanted => (mode === 'auto' ? ownMode(instance) : { mode, reason: 'asked for' });
  const planner = new Planner(
    candidates.filter((candidate) => candidate.name !== member),
    layout,
    instances.filter((instance) => isMove(wantedFor(instance).mode)).map(({ wish }) => wish),
  );
  const plans: InstancePlan[] = [];
  const unsupported: { instance: MovableInstance; what: string }[] = [];
  const wishFor = (instance: MovableInstance): Wish => {
    const { group = [], wish } = instance;
    if (group.length < 2) return wish;
    const earlier = plans.filter((plan) => group.includes(plan.instance.id));
    const chosen = earlier.flatMap(({ steps }) => steps).find((step) => step.kind === 'move')?.to;
    if (chosen !== undefined) return { ...wish, member: chosen };
    const unfit = new Map(wish.unfit);
    for (const other of instances.filter(({ id }) => id !== instance.id && group.includes(id))) {
      const open = isMove(wantedFor(other).mode) ? planner.suitable(other.wish) : [];
      for (const { name } of candidates)
        if (!unfit.has(name) && !open.includes(name)) unfit.set(name, `would not get ${JSON.stringify(other.name)}, which it moves with`);
    }
    return { ...wish, unfit };
  };
  for (const instance of instances) {
    const wanted = wantedFor(instance);
    const losesMemory = instance.isRunning && !instance.canMoveLive && instance.keepsMemory !== true;
    if (losesMemory && wanted.mode === 'live-migrate')
      unsupported.push({ instance, what: 'live migration of instances without migration.stateful' });
    else if (losesMemory && wanted.mode === 'stateful-stop')
      unsupported.push({ instance, what: 'stateful stop of instances without migration.stateful' });
    else plans.push(withStartProtection(yield* planOne({ ...instance, wish: wishFor(instance) }, wanted, planner, isResumed)));
  }
  return { plans, unsupported };
}

const isMove = (mode: EvacuationMode): boolean => mode === 'migrate' || mode === 'live-migrate' || mode === 'refresh-migrate';

function ownMode(instance: MovableInstance): Wanted {
  if (instance.policy !== 'auto') return { mode: instance.policy, reason: `cluster.evacuate is ${instance.policy}` };
  if (instance.bound !== undefined) return { mode: 'stop', reason: instance.bound };
  if (instance.canMoveLive) return { mode: 'live-migrate', reason: 'can go to another member while it runs', mayRestart: true };
  return { mode: instance.keepsMemory === true ? 'refresh-migrate' : 'migrate', reason: 'can go to another member' };
}

interface Wanted {
  readonly mode: EvacuationMode;
  readonly reason: string;
  /** Live migration was not requested explicitly: if no member has the CPU for it, the instance is stopped, moved and started. */
  readonly mayRestart?: true;
}

const stopOf = (instance: MovableInstance, mode: EvacuationMode): EvacuationStep[] =>
  instance.isRunning ? [{ kind: 'stop', graceMs: mode === 'force-stop' ? 0 : instance.graceMs }] : [];

function* planOne(
  instance: MovableInstance,
  wanted: Wanted,
  planner: Planner,
  isResumed: boolean,
): Planning<MovableInstance, InstancePlan> {
  const { mode, reason } = wanted;
  if (mode === 'stateful-stop' && instance.isRunning) return { instance, steps: [{ kind: 'stateful-stop' }], reason };
  if (!isMove(mode)) return { instance, steps: stopOf(instance, mode), reason };
  const takesMemory =
    instance.keepsMemory === true ? instance.memoryObstacle === undefined : mode === 'live-migrate' && instance.canMoveLive;
  const hasLiveTarget = takesMemory && planner.suitable(liveWish(instance)).length > 0;
  const placement = yield* planner.take(instance, hasLiveTarget ? liveWish(instance) : instance.wish);
  if (placement.chosen === undefined) {
    const reasons = explain(placement) || 'there is no other';
    return { instance, steps: stopOf(instance, mode), reason: `no member will do: ${reasons}`, isStranded: true };
  }
  const plan = planMove(instance, wanted, placement.chosen, isResumed);
  return instance.wish.labelled === undefined ? plan : { ...plan, reason: withRules(plan.reason, placement) };
}

const withRules = (reason: string, placement: Placement): string =>
  [reason, explain(placement), placement.compromise && `${placement.chosen} is chosen although it ${placement.compromise}`]
    .filter(Boolean)
    .join('; ');

function planMove(instance: MovableInstance, { mode, reason, mayRestart }: Wanted, to: string, isResumed: boolean): InstancePlan {
  if (instance.keepsMemory === true && (mode !== 'migrate' || hasCopyOn(instance, to))) return moveWithMemory(instance, to, reason);
  const isLive = mode === 'live-migrate' && instance.canMoveLive;
  const refusal = isLive ? instance.cpuRefusals?.get(to) : undefined;
  // A live migration that was asked for is tried all the same: it fails with the reason, and the instance runs on.
  if (isLive && (refusal === undefined || mayRestart !== true)) return { instance, steps: [{ kind: 'move', to, isLive: true }], reason };
  if (instance.isRunning && (mode === 'refresh-migrate' || hasCopyOn(instance, to)))
    return { instance, steps: [{ kind: 'move', to, isRefresh: true }], reason };
  const shouldRun = instance.isRunning || instance.startsByItself || (isResumed && instance.ranBefore);
  const start: EvacuationStep[] = shouldRun ? [{ kind: 'start' }] : [];
  const why = refusal === undefined ? reason : restartReason(to, refusal);
  return { instance, steps: [...stopOf(instance, mode), stoppedMove(instance, mode, to), ...start], reason: why };
}

/** Why a container would restart on that member. Undefined: it resumes there. */
export function memoryLoss({ keepsMemory, memoryObstacle, cpuRefusals }: MovableInstance, member: string): string | undefined {
  const refusal = cpuRefusals?.get(member);
  return keepsMemory === true ? (memoryObstacle ?? (refusal && `${member} ${refusal}`)) : 'it lacks migration.stateful';
}

function moveWithMemory(instance: MovableInstance, to: string, reason: string): InstancePlan {
  const loss = memoryLoss(instance, to);
  const steps = [{ kind: 'move', to, isRefresh: true }] as const;
  return { instance, steps, reason: loss === undefined ? `${reason}; keeps its memory` : `needs a restart: ${loss}` };
}

/** Only a move with a refresh takes the instance's local volumes along. */
const stoppedMove = (instance: MovableInstance, mode: EvacuationMode, to: string): EvacuationStep =>
  mode === 'refresh-migrate' && instance.bound !== undefined && instance.isOnSharedStorage !== true && instance.isStartProtected !== true
    ? { kind: 'move', to, isRefresh: true }
    : { kind: 'move', to };

/** Takes the starts out of the plan of a protected instance. */
export function withStartProtection(plan: InstancePlan): InstancePlan {
  const { instance, steps, reason } = plan;
  const starts = (step: EvacuationStep): boolean => step.kind === 'start' || (step.kind === 'move' && step.isRefresh === true);
  if (instance.isStartProtected !== true || !steps.some(starts)) return plan;
  const withoutStart = (step: EvacuationStep): EvacuationStep[] =>
    step.kind === 'move'
      ? [
          { kind: 'stop', graceMs: instance.graceMs },
          { kind: 'move', to: step.to },
        ]
      : [];
  return {
    ...plan,
    steps: steps.flatMap((step) => (starts(step) ? withoutStart(step) : [step])),
    reason: `${reason}; not started, because security.protection.start is set`,
  };
}

const hasCopyOn = ({ wish }: MovableInstance, member: string): boolean => wish.preferred?.includes(member) === true;

const restartReason = (member: string, refusal: string): string => `needs a restart: ${member} ${refusal}`;

export interface RestoreInput {
  /** The member that comes back. */
  readonly member: string;
  /** Those on it. */
  readonly here: readonly MovableInstance[];
  /** Those that left it for the evacuation, wherever they are. */
  readonly away: readonly MovableInstance[];
  /** Default: no instance has a label. */
  readonly layout?: Layout;
}

/** What stayed is started first: it waits for nobody. */
export function planRestore({ member, here, away, layout: given = new Layout() }: RestoreInput): readonly InstancePlan[] {
  const started = here
    .filter((instance) => instance.ranBefore && !instance.isRunning)
    .map((instance): InstancePlan => ({ instance, steps: [{ kind: 'start' }], reason: 'was stopped by the evacuation' }));
  const layout = given.copy();
  for (const { wish } of away) if (wish.labelled !== undefined) layout.mark(wish.labelled, 'leaving');
  const fetched = away.map((instance): InstancePlan => {
    const { labelled } = instance.wish;
    const forbidden = layout.judge(labelled, member).refusal;
    if (labelled !== undefined) layout.put(labelled, forbidden === undefined ? member : instance.location);
    if (forbidden !== undefined) return { instance, steps: [], reason: `${member} ${forbidden}`, isStranded: true };
    if (instance.keepsMemory === true && instance.policy !== 'migrate') return moveWithMemory(instance, member, 'came from here');
    const refusal = instance.policy === 'live-migrate' ? undefined : instance.cpuRefusals?.get(member);
    if (instance.canMoveLive && refusal === undefined)
      return { instance, steps: [{ kind: 'move', to: member, isLive: true }], reason: 'came from here' };
    if (instance.isRunning && (instance.policy === 'refresh-migrate' || hasCopyOn(instance, member)))
      return { instance, steps: [{ kind: 'move', to: member, isRefresh: true }], reason: 'came from here' };
    const stop: EvacuationStep[] = instance.isRunning ? [{ kind: 'stop', graceMs: instance.graceMs }] : [];
    const start: EvacuationStep[] = instance.ranBefore ? [{ kind: 'start' }] : [];
    const reason = refusal === undefined ? 'came from here' : restartReason(member, refusal);
    return { instance, steps: [...stop, stoppedMove(instance, instance.policy, member), ...start], reason };
  });
  return [...started, ...fetched].map(withStartProtection);
}
