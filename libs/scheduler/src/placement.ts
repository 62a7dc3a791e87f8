import { type Labelled, Layout, type Verdict } from './layout.js';

/** A member as far as placement looks at it. */
export interface Candidate {
  readonly name: string;
  /** Why it takes no instances now: cannot be reached, is evacuated, is on its way in or out. Undefined: it takes them. */
  readonly unavailable: string | undefined;
  /** Its daemon restarts: it is chosen only if no other member will do. */
  readonly isRestarting?: boolean;
  /** Its pools (`pool`), shares (`mount`) and other disks that do not answer. With any, it is chosen only if no other member will do. */
  readonly stalled?: readonly { readonly kind: string; readonly name: string }[] | undefined;
  /** `scheduler.instance`: `all` unless the operator says otherwise. */
  readonly scheduler: string;
  readonly groups: readonly string[];
  /** Architectures it runs, as numbered in the database. */
  readonly architectures: readonly number[];
  /** How many instances it has. */
  readonly instanceCount: number;
  /** Storage pools that are usable on it. */
  readonly pools: ReadonlySet<string>;
  /** Networks that are up on it, by {@link networkKey}. */
  readonly networks: ReadonlySet<string>;
}

/** What an instance needs of its member. */
export interface Wish {
  /** Empty: any group. */
  readonly group: string;
  /** Groups that the project is limited to. Undefined: no limit. */
  readonly allowedGroups: readonly string[] | undefined;
  /** Architectures that will do. Undefined: any. */
  readonly architectures: readonly number[] | undefined;
  /** Pools of its disks, as far as they are known. */
  readonly pools: readonly string[];
  /** Paths on the host that its disks share. */
  readonly paths?: readonly string[];
  /** Networks of its interfaces, by {@link networkKey}. */
  readonly networks: readonly string[];
  /** Members that will not do for a reason that the caller knows, by name. */
  readonly unfit?: ReadonlyMap<string, string> | undefined;
  /** Members on which a port that it publishes is taken, each with the reason. */
  readonly takenPorts?: ReadonlyMap<string, string> | undefined;
  /** Members with a copy of the instance. They are chosen before all others, if one of them will do. */
  readonly preferred?: readonly string[] | undefined;
  /** Somebody has decided already: no other member will do. */
  readonly member?: string | undefined;
  /** The user has named `member`, so its `scheduler.instance` does not count. */
  readonly isByHand?: boolean;
  /** Undefined: the instance has no `placement.label`. */
  readonly labelled?: Labelled | undefined;
}

export interface Placement {
  /** Undefined: no member will do. */
  readonly chosen: string | undefined;
  /** Why each of the others was left out, by name. */
  readonly refused: ReadonlyMap<string, string>;
  /** Set if the chosen member does not keep every placement rule. It follows the member's name. */
  readonly compromise?: string | undefined;
}

/** Networks of different projects may have the same name. */
export const networkKey = (project: string, name: string): string => `${project}/${name}`;

export const isDegraded = ({ stalled = [] }: Candidate): boolean => stalled.length > 0;

interface Judged extends Candidate, Verdict {}

const judged = (candidates: readonly Candidate[], wish: Wish, layout: Layout): Judged[] =>
  candidates.map((candidate) => {
    const verdict = layout.judge(wish.labelled, candidate.name);
    return { ...candidate, ...verdict, refusal: refusal(candidate, wish) ?? verdict.refusal };
  });

const byPreference = (a: Judged, b: Judged): number =>
  Number(isDegraded(a)) - Number(isDegraded(b)) ||
  a.cost - b.cost ||
  Number(a.isRestarting === true) - Number(b.isRestarting === true) ||
  a.instanceCount - b.instanceCount;

/** The member that keeps the placement rules best. Among equals, as in Incus: the one with the fewest instances, then the first. */
export function place(candidates: readonly Candidate[], wish: Wish, layout = new Layout()): Placement {
  const all = judged(candidates, wish, layout);
  const refused = new Map<string, string>();
  let best: Judged | undefined;
  const isPreferred = ({ name }: Candidate): boolean => wish.preferred?.includes(name) === true;
  const able = all.filter((candidate) => candidate.refusal === undefined);
  const hasPreferred = able.some((candidate) => isPreferred(candidate) && (!isDegraded(candidate) || able.every(isDegraded)));
  for (const candidate of all) {
    const reason = candidate.refusal ?? (hasPreferred && !isPreferred(candidate) ? 'has no copy of the instance' : undefined);
    if (reason !== undefined) refused.set(candidate.name, reason);
    else if (best === undefined || byPreference(candidate, best) < 0) best = candidate;
  }
  for (const candidate of all)
    if (best !== undefined && candidate !== best && !refused.has(candidate.name)) refused.set(candidate.name, lostTo(best, candidate));
  return { chosen: best?.name, refused, compromise: best?.objection };
}

function lostTo(best: Judged, other: Judged): string {
  const { cost, objection, isRestarting, instanceCount } = other;
  if (isDegraded(other) && !isDegraded(best)) return 'has a disk that does not answer';
  if (cost > best.cost && objection !== undefined) return objection;
  if (isRestarting === true) return 'is restarting';
  const than = instanceCount === best.instanceCount ? `as many as ${best.name}, which comes first` : `more than ${best.name}`;
  return `has ${instanceCount} instances, ${than}`;
}

/** All members that will do, the one first that {@link place} chooses. */
export const suitable = (candidates: readonly Candidate[], wish: Wish, layout = new Layout()): string[] =>
  judged(candidates, wish, layout)
    .filter((candidate) => candidate.refusal === undefined)
    .toSorted(byPreference)
    .map((candidate) => candidate.name);

/** The reasons of a {@link Placement} in one line for people. */
export const explain = ({ refused }: Placement): string => [...refused].map(([name, reason]) => `${name} ${reason}`).join('; ');

function refusal(candidate: Candidate, wish: Wish): string | undefined {
  const { groups } = candidate;
  if (candidate.unavailable !== undefined) return candidate.unavailable;
  if (wish.member !== undefined && wish.member !== candidate.name) return `is not ${wish.member}, which was chosen`;
  const scheduler = wish.isByHand === true ? 'all' : candidate.scheduler;
  if (scheduler === 'manual') return 'takes only instances that are placed by hand';
  if (scheduler === 'group' && !groups.includes(wish.group)) return 'takes only instances that are placed in one of its groups';
  if (wish.group !== '' && !groups.includes(wish.group)) return `is not in the group ${wish.group}`;
  if (wish.allowedGroups !== undefined && !groups.some((group) => wish.allowedGroups?.includes(group)))
    return 'is in no group that the project may use';
  if (wish.architectures !== undefined && !wish.architectures.some((one) => candidate.architectures.includes(one)))
    return 'has another architecture';
  const pool = wish.pools.find((name) => !candidate.pools.has(name));
  if (pool !== undefined) return `does not have the storage pool ${pool}`;
  const network = wish.networks.find((name) => !candidate.networks.has(name));
  if (network !== undefined) return `does not have the network ${network}`;
  return neededStall(candidate, wish) ?? wish.unfit?.get(candidate.name) ?? wish.takenPorts?.get(candidate.name);
}

function neededStall({ stalled = [] }: Candidate, { pools, paths = [] }: Wish): string | undefined {
  for (const { kind, name } of stalled) {
    if (kind === 'pool' && pools.includes(name)) return `gets no answer from the storage pool ${name}`;
    if (kind === 'mount' && paths.some((path) => `${path}/`.startsWith(`${name}/`)))
      return `gets no answer from the file system at ${name}`;
  }
  return undefined;
}
