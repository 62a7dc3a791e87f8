import { type InstancePlan, liveWish, type MovableInstance } from './evacuation.js';
import { Layout } from './layout.js';
import { type Candidate, isDegraded, suitable } from './placement.js';
import type { Planning } from './planner.js';

/** How busy a member is. */
export interface LoadedMember {
  readonly name: string;
  readonly architecture: string;
  readonly memoryUsed: number;
  readonly memoryTotal: number;
  /** Average of the last minute. */
  readonly load: number;
  readonly cpus: number;
}

/** One that may move, with what it may use at most. */
export interface WeighedInstance {
  readonly instance: MovableInstance;
  readonly memoryBytes: number;
  readonly cpus: number;
}

export interface RebalanceInput {
  readonly members: readonly LoadedMember[];
  readonly candidates: readonly Candidate[];
  /** Without those that have moved a short time ago. */
  readonly instances: readonly WeighedInstance[];
  /** By how much the idlest member has to be less busy than the busiest, in percent of that. */
  readonly thresholdPercent: number;
  /** Moves at once, at most. */
  readonly batch: number;
  /** Default: no instance has a label. */
  readonly layout?: Layout;
}

/** In percent: the mean of memory and CPUs in use, as in Incus. */
const scoreOf = ({ memoryUsed, memoryTotal, load, cpus }: LoadedMember): number =>
  ((memoryUsed / memoryTotal) * 100 + (load / cpus) * 100) / 2;

/**
 * Which instances leave the busiest member of each architecture, and for where. An instance goes only where it leaves the target less
 * busy than halfway between the two: so nothing moves back the next time. No move makes a placement rule hold less well.
 */
export function* planRebalance(input: RebalanceInput): Planning<MovableInstance, readonly InstancePlan[]> {
  const { members, candidates, instances, thresholdPercent, batch } = input;
  const layout = input.layout?.copy() ?? new Layout();
  const plans: InstancePlan[] = [];
  for (const architecture of new Set(members.map((member) => member.architecture))) {
    const byLoad = members.filter((member) => member.architecture === architecture).toSorted((a, b) => scoreOf(b) - scoreOf(a));
    const [busiest, idlest] = [byLoad[0], byLoad.at(-1)];
    if (busiest === undefined || idlest === undefined) continue;
    const score = scoreOf(busiest);
    if (score < 1 || ((score - scoreOf(idlest)) / score) * 100 < thresholdPercent) continue;
    const others = new Map(byLoad.slice(1).map((member) => [member.name, { before: member, now: member }]));
    for (const { instance, memoryBytes, cpus } of instances) {
      if (plans.length >= batch) return plans;
      if (instance.location !== busiest.name || !instance.canMoveLive || instance.bound !== undefined) continue;
      const targets = targetsOf(instance, candidates, layout).flatMap((name) => others.get(name) ?? []);
      const target = yield* choose(instance, targets);
      if (target === undefined) continue;
      const after = { ...target.now, memoryUsed: target.now.memoryUsed + memoryBytes, load: target.now.load + cpus };
      if (scoreOf(after) >= (score + scoreOf(target.before)) / 2) continue;
      others.set(after.name, { ...target, now: after });
      if (instance.wish.labelled !== undefined) layout.put(instance.wish.labelled, after.name);
      plans.push({ instance, steps: [{ kind: 'move', to: after.name, isLive: true }], reason: `${busiest.name} is the busiest member` });
    }
  }
  return plans;
}

function targetsOf(instance: MovableInstance, candidates: readonly Candidate[], layout: Layout): string[] {
  const costOn = (member: string): number => layout.judge(instance.wish.labelled, member).cost;
  const now = costOn(instance.location);
  const healthy = candidates.filter((candidate) => !isDegraded(candidate));
  return suitable(healthy, liveWish(instance), layout).filter((member) => costOn(member) <= now);
}

/** The idlest target, unless the answer names a different one. */
function* choose<Target extends { readonly now: LoadedMember }>(
  subject: MovableInstance,
  targets: readonly Target[],
): Planning<MovableInstance, Target | undefined> {
  if (targets.length === 0) return undefined;
  const sorted = targets.toSorted((a, b) => scoreOf(a.now) - scoreOf(b.now));
  const answer = yield { subject, members: sorted.map(({ now }) => now.name) };
  return sorted.find(({ now }) => now.name === answer) ?? sorted[0];
}
