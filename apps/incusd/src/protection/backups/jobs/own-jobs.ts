import { setImmediate as nextTurn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { backedUpOn } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { DerivedFacts } from '../../../core/member/own-instances/derived-facts.js';
import { OwnInstances } from '../../../core/member/own-instances/own-instances.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { stackSetOf } from '../../../projects/sets/stack-services.js';
import { subjectsOf } from '../core/subjects.js';
import { type JobPlan, plansOfRepositories, plansOfSubjects } from './job-plans.js';

/** So many objects are planned in one turn of the event loop, and the rest of a stack. */
const SLICE = 40;

/** The services of a stack are planned together. @returns Undefined for an instance without a schedule. */
function groupOf(view: View, instance: InstanceRecord): string | undefined {
  const { id, project, expandedConfig } = instance;
  if (!expandedConfig['backups.schedule'] && !expandedConfig['backups.drill.schedule']) return undefined;
  return `${project}/${stackSetOf(view, instance) ?? id}`;
}

function* inSlices(groups: Iterable<readonly number[]>): Generator<number[]> {
  let slice: number[] = [];
  for (const group of groups) {
    slice.push(...group);
    if (slice.length < SLICE) continue;
    yield slice;
    slice = [];
  }
  if (slice.length > 0) yield slice;
}

/** The scheduled jobs that this member answers for. It reads no instance of a different member. */
@Injectable()
export class OwnJobs {
  private readonly groups: DerivedFacts<string>;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(OwnInstances) instances: OwnInstances,
  ) {
    this.groups = new DerivedFacts(instances, 'backup schedule', groupOf);
  }

  /** A job that any member could run is for the first that is online. Should two think so, the claim decides. */
  isOwn({ subject }: Pick<JobPlan, 'subject'>): boolean {
    const { id, isWitness: holdsNothing } = this.thisMember;
    if (subject?.nodeId !== undefined) return subject.nodeId === id;
    return !holdsNothing && !this.peers.reachable().some((node) => node.id < id && !isWitness(node));
  }

  /** Each slice is read from the state of its own time. */
  async *slices(): AsyncGenerator<JobPlan[]> {
    const dependents = new Set<number>();
    for (const instances of inSlices(await this.instanceGroups())) {
      const plans = await this.read((view) => plansOfSubjects(view, subjectsOf(view, { instances })));
      for (const { subject } of plans) if (subject?.kind === 'volume') dependents.add(subject.id);
      yield plans;
    }
    const others = this.store.readNow((view) => backedUpOn(view, this.thisMember.id));
    for (const volumes of inSlices(others.volumes.filter((id) => !dependents.has(id)).map((id) => [id])))
      yield await this.read((view) => plansOfSubjects(view, subjectsOf(view, { volumes })));
    for (const buckets of inSlices(others.buckets.map((id) => [id])))
      yield await this.read((view) => plansOfSubjects(view, subjectsOf(view, { buckets })));
    yield await this.read((view) => plansOfRepositories(view));
  }

  private async instanceGroups(): Promise<Iterable<number[]>> {
    const groups = new Map<string, number[]>();
    for (const [id, group] of await this.groups.read()) groups.set(group, [...(groups.get(group) ?? []), id]);
    return groups.values();
  }

  private async read(plansOf: (view: View) => JobPlan[]): Promise<JobPlan[]> {
    await nextTurn();
    return this.store.readNow(plansOf).filter((plan) => plan.schedule !== '' && this.isOwn(plan));
  }
}
