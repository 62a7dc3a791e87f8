import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import {
  type ApplyChange,
  type ApplyName,
  type ApplyObject,
  type ApplyPlan,
  type ApplyRunPost,
  applyTitle,
  bareObject,
} from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Written } from '@incus/db/repositories/projects/applied-sets.repository.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isUnlimited } from '../access/authorizer.js';
import type { Caller } from '../access/caller.js';
import { ImageSource, isRemote, type SourceImage } from '../images/image-source.port.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import type { Operation } from '../operations/operation.js';
import { StoreOf } from '../store.port.js';
import { ApplyPlanner } from './apply-planner.js';
import { givenObjects } from './core/given-objects.js';
import { collectionUrl, markPrefix, objectUrl } from './core/object-names.js';
import { mayRequest } from './core/request-rights.js';
import type { RunFacts } from './core/scene.js';
import { isStack, objectsOfSets } from './core/set-objects.js';
import { writtenBy, writtenByEither } from './core/written-keys.js';
import { StackUpdates } from './updates/stack-updates.js';
import { updateScope } from './updates/update-scope.js';
import type { HeldSet } from './run/set-locks.js';
import { type Run, SetRuns } from './run/set-runs.js';
import { batchesOf } from './run/batches.js';
import { type StackVolume, volumesOfStack } from './core/moved-volumes.js';

type Planned = Awaited<ReturnType<ApplyPlanner['plan']>>;

/** `POST /1.0/x-apply`: takes the lock of the set, plans, pulls the images, and sends the requests (decision 82). */
@Injectable()
export class Applier {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SetRuns) private readonly runs: SetRuns,
    @Inject(ApplyPlanner) private readonly planner: ApplyPlanner,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ImageSource private readonly images: ImageSource,
  ) {}

  /** @throws Fault `invalid` for a malformed request */
  async begin(caller: Caller, post: ApplyRunPost): Promise<Operation> {
    const objects = givenObjects(post, caller.project);
    const hasProject = (await this.store.read((view) => findProject(view, caller.project))) !== undefined;
    // Documents can name their projects, so the request's may be closed to the caller. Its sets and operations are then not the caller's.
    const isOpen = this.store.readNow((view) => mayRequest(view, caller, 'GET', bareObject('project', caller.project)));
    const project = isOpen ? caller.project : this.firstOpenProject(caller, objects);
    const isConfidential = isUnlimited(caller) && objects.some((one) => one.project !== project);
    return this.runs.begin(caller, { description: 'Applying files', project, isConfidential }, async (run) => {
      if (isOpen && hasProject && this.mayChange(caller, post.set, objects))
        return this.runs.locked(run, post.set, (held) => this.apply(run, held, post));
      // A caller who may change nothing keeps no run waiting. A project that the files create has no lock yet.
      const planned = await this.prepare(run, post, {});
      if (isOpen && hasProject && planned.plan.changes.length > 0)
        throw new Fault('forbidden', 'Nothing was changed. To change a stack, you must be allowed to edit all its services');
      await run.steps.follow(planned.plan, run.made);
      if (isOpen && !hasProject && planned.plan.changes.length > 0)
        await this.runs.locked(run, post.set, (held) => this.record(run, held, planned.objects));
    });
  }

  /** Call it with the lock of the set. */
  async apply(run: Run, held: HeldSet, post: ApplyRunPost, facts: RunFacts = {}): Promise<void> {
    await this.updates.clearAway(run, held);
    // The run may delete the disks that show where a volume went.
    const volumes = isStack(post.set) ? this.store.readNow((view) => volumesOfStack(view, run.caller.project, post.set)) : [];
    const objects = await this.carryOut(run, held, post, facts);
    const moved = volumes.filter((one) => one.hasMoved && !objects.some((other) => objectUrl(other) === objectUrl(one)));
    await this.record(run, held, objects, moved);
    if (post.prune && facts.keepsVolumes !== true)
      for (const one of moved) run.note(`The ${applyTitle(one)} stays, because it was moved or renamed`);
  }

  /** As {@link apply}, for objects that no file has described: the set owns no more than before. */
  async update(run: Run, held: HeldSet, objects: readonly ApplyObject[]): Promise<void> {
    const { name: set, written } = held.record;
    await this.carryOut(run, held, { set, objects, prune: false, merge: true, discard: [] }, { isPartial: true });
    await this.saveWritten(held, written);
  }

  /** @returns The objects, with those that the images add. */
  private async carryOut(run: Run, held: HeldSet, post: ApplyRunPost, facts: RunFacts): Promise<readonly ApplyObject[]> {
    let planned = await this.prepare(run, post, facts);
    const scope = isStack(post.set) ? this.store.readNow((view) => updateScope(view, run.caller, post.set, planned.plan)) : undefined;
    const hasCheckpoint = scope !== undefined && scope.obstacle === undefined;
    if (hasCheckpoint) planned = await this.planned(run, post, { ...facts, pulled: planned.pulled, hasCheckpoint });
    const { plan, objects } = planned;
    const before = held.record.written;
    const created = new Set(plan.changes.flatMap((change) => (change.action === 'create' ? [objectUrl(change)] : [])));
    // The run may end after any step.
    const either = this.editable(run.caller, objects).flatMap((one) => {
      const [url, had] = [objectUrl(one), before[objectUrl(one)]];
      if (created.has(url)) return [[url, writtenBy(one)] as const];
      return had === undefined ? [] : [[url, writtenByEither(had, writtenBy(one))] as const];
    });
    await this.saveWritten(held, { ...before, ...Object.fromEntries(either) });
    await (hasCheckpoint ? this.updates.carryOut(run, held, { scope, plan, objects, before }) : this.follow(run, post.set, planned));
    if (!hasCheckpoint) await this.updates.close(run, held, { isOutdated: scope !== undefined });
    return objects;
  }

  private follow(run: Run, set: string, { plan, objects }: Planned): Promise<void> {
    let count = 0;
    const onMade = (change: ApplyChange): void => {
      run.made(change);
      run.progress(`Applying: ${++count} of ${plan.changes.length}`);
    };
    return run.steps.follow(plan, onMade, isStack(set) ? batchesOf(plan.changes, objects, this.thisMember.isClustered) : undefined);
  }

  /** The images decide which volumes the services get, and whether they change. So a stack is planned again after a download. */
  private async prepare(run: Run, post: ApplyRunPost, facts: RunFacts): Promise<Planned & Pick<RunFacts, 'pulled'>> {
    const first = await this.planned(run, post, facts);
    const pulled = await this.pull(run, first);
    return isStack(post.set) && pulled.size > 0 ? this.planned(run, post, { ...facts, pulled }) : first;
  }

  private async planned({ caller }: Run, post: ApplyRunPost, facts: RunFacts): Promise<Planned & Pick<RunFacts, 'pulled'>> {
    const planned = await this.planner.plan(caller, { ...post, prepares: true }, facts);
    requireSound(planned.plan, post.discard);
    return { ...planned, ...(facts.pulled === undefined ? {} : { pulled: facts.pulled }) };
  }

  /** @returns By the link of the instance; without the cached images of new instances, which the plan knows. */
  private async pull({ caller, operation }: Run, { plan, objects }: Planned): Promise<Map<string, SourceImage>> {
    const changes = new Map(plan.changes.map((change) => [objectUrl(change), change]));
    const [pulled, bySource] = [new Map<string, SourceImage>(), new Map<string, SourceImage>()];
    for (const object of objects) {
      const { source, project, pull, image } = object;
      const [change, type] = [changes.get(objectUrl(object)), object.type || 'container'];
      const mayRenew = (): boolean => this.store.readNow((view) => mayRequest(view, caller, 'POST', object, objectUrl(object, 'rebuild')));
      const isNeeded = change?.differences.some(({ field }) => field === 'image') === true || (pull === 'always' && mayRenew());
      // An image that needs a secret can be downloaded only once.
      if (!isNeeded || source === null || !isRemote(source) || source.secret) continue;
      if (this.store.readNow((view) => findProject(view, project)) === undefined) continue;
      const isNewest = pull === 'always' || (pull === '' && change?.action === 'update');
      const there = { ...caller, project };
      if (!isNewest && (await this.images.cached(there, source, type)) !== undefined) continue;
      const key = JSON.stringify([project, type, source, isNewest]);
      const found =
        bySource.get(key) ??
        (await this.images.obtain(there, source, type, operation, caller.signal, { isNewest }).catch((error: unknown) => {
          throw faultFrom(`Nothing was changed. Failed to pull image ${image} for ${applyTitle(object)}`, error);
        }));
      bySource.set(key, found);
      pulled.set(objectUrl(object), found);
    }
    return pulled;
  }

  /**
   * What the set no longer describes keeps its record as long as it has the mark.
   * @param moved The moved volumes of a stack that the file does not name yet.
   */
  private record({ caller }: Run, held: HeldSet, objects: readonly ApplyObject[], moved: readonly StackVolume[] = []): Promise<void> {
    const marked = this.store.readNow((view) => objectsOfSets(view, markPrefix(caller.project, held.record.name)));
    const known = new Set([...marked, ...objects].map((one) => objectUrl(one)));
    const kept = Object.entries(held.record.written).filter(([url]) => known.has(url));
    const own = this.editable(caller, objects).map((one) => [objectUrl(one), writtenBy(one)] as const);
    const away = moved.map((one) => {
      const had = held.record.written[one.describedUrl] ?? { config: [], devices: {} };
      return [one.describedUrl, one.mayBeCopy ? had : { ...had, movedTo: objectUrl(one) }] as const;
    });
    return this.saveWritten(held, Object.fromEntries([...kept, ...away, ...own]));
  }

  private async saveWritten(held: HeldSet, written: Readonly<Record<string, Written>>): Promise<void> {
    if (!isDeepStrictEqual(written, held.record.written)) await held.update({ written });
  }

  /** The record decides what a later run removes, perhaps with more rights. */
  private editable<T extends ApplyName>(caller: Caller, objects: readonly T[]): T[] {
    return this.store.readNow((view) => objects.filter((one) => mayRequest(view, caller, 'PUT', one)));
  }

  /** @throws Fault `forbidden` */
  private firstOpenProject(caller: Caller, objects: readonly ApplyObject[]): string {
    const found = this.store.readNow((view) => objects.find((one) => one.project !== '' && mayRequest(view, caller, 'GET', one)));
    if (found === undefined)
      throw new Fault('forbidden', `You have no access to project ${quote(caller.project)}. Choose yours with --project`);
    return found.project;
  }

  /** The lock of a stack also gives its checkpoints, which are of all its services. */
  private mayChange(caller: Caller, set: string, objects: readonly ApplyObject[]): boolean {
    return this.store.readNow((view) => {
      const marked = objectsOfSets(view, markPrefix(caller.project, set));
      const mayEdit = (one: ApplyName): boolean => mayRequest(view, caller, 'PUT', one);
      if (isStack(set) && !marked.filter(({ kind }) => kind === 'instance').every(mayEdit)) return false;
      return [...objects, ...marked].some((one) => mayEdit(one) || mayRequest(view, caller, 'POST', one, collectionUrl(one)));
    });
  }
}

/** @throws Fault `invalid` */
function requireSound({ errors, changes }: ApplyPlan, discard: readonly string[]): void {
  if (errors.length > 0)
    throw invalid(`Nothing was changed. ${errors.map((error) => `${applyTitle(error)}: ${error.message}`).join('\n')}`);
  const lost = changes.filter((change) => change.deletes_data && !discard.includes(applyTitle(change)));
  if (lost.length > 0)
    throw invalid(`Nothing was changed. The plan now deletes the data of ${lost.map(applyTitle).join(', ')}. Apply again to confirm that`);
}
