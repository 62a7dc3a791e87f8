import { setImmediate as yielded } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, publicMessageOf } from '@incus/base/fault.js';
import {
  APPLY_KEYS,
  type ApplyChange,
  type ApplyDifference,
  type ApplyMessage,
  type ApplyName,
  type ApplyObject,
  type ApplyPlan,
  type ApplyPost,
} from '@incus/api/server/apply.js';
import { hideUrlSecrets } from '@incus/base/url-secrets.js';
import { hasLabels, mayBeLabel } from '@incus/api/server/stack-labels.js';
import { withPresentLocks } from '@incus/api/ingress/route-locks.js';
import { quote } from '@incus/api/values/go-text.js';
import { findStack, type Written } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { secrecyOf } from '../../server/key-secrecy.js';
import { clientOf, WorkScheduler } from '../../core/operations/work-scheduler.js';
import { StoreOf } from '../../core/store.port.js';
import { settingsOf } from '../../projects/stacks/differences.js';
import { givenObjects } from './core/given-objects.js';
import type { Found, Outcome } from './core/kind.js';
import { collectionUrl, markOf, markPrefix, nameOf, objectUrl } from '../../projects/stacks/object-names.js';
import { lacksVolume } from '@incus/db/repositories/admission/volume-claims.js';
import { type Order, orderOf } from '../../projects/stacks/ordering.js';
import { type RunFacts, Scene } from './core/scene.js';
import { marksOn, markStep, stackOfMark } from '../../projects/stacks/stack-marks.js';
import { isCompose, objectsOfStacks, type StackObject } from '../../projects/stacks/stack-objects.js';
import { presumedWritten, withForeign } from '../../projects/stacks/written-keys.js';
import { type Kinds, KindsOf } from './kinds/kinds.js';
import { ImageVolumes } from './kinds/image-volumes.js';
import { refuseSecondService } from '../../projects/stacks/stack-layout.js';
import { PlannedTraffic } from './planned-traffic.js';
import { refuseEmptyTwin, type StackVolume, volumesOfStack } from '../../projects/stacks/moved-volumes.js';
import { createProtected, noteAdditions } from './core/manual-settings.js';
import { updateScope } from './updates/update-scope.js';
import { changesImage } from './updates/way-back.js';
import { withFormerRoots } from './updates/former-roots.js';
import { DefaultLimits } from './core/default-limits.js';
import { remedyFor } from '../../core/http/remedies/remedy-for.js';
import { newPortsOfObjects } from './core/planned-ports.js';
import { routesOfObjects } from './core/planned-routes.js';
import { RouteSharing } from './core/route-sharing.js';
import { noteIdleSchedule } from './core/schedule-notes.js';

/** Other requests are answered after this much planning. */
const SLICE_MS = 10;

const METHODS = { edit: 'PUT', start: 'PUT', stop: 'PUT', wait: 'GET', complete: 'GET' } as const;

type Task = readonly [object: ApplyName, plan: () => Promise<ApplyChange | undefined>];

interface Owner {
  readonly prefix: string;
  /** Undefined: the set owns all keys of its objects. */
  readonly written: Readonly<Record<string, Written>> | undefined;
  readonly volumes: readonly StackVolume[];
  readonly limits: DefaultLimits;
  readonly set: string;
  /** The links of the objects in the files. */
  readonly described: ReadonlySet<string>;
}

interface Draft {
  readonly plan: ApplyPlan;
  /** See `Scene.checkpointed`. */
  readonly checkpointed: Scene['checkpointed'];
}

export interface Planned extends Draft {
  readonly objects: readonly ApplyObject[];
}

const deletesInstance = ({ kind, action }: ApplyChange): boolean => kind === 'instance' && action === 'delete';

/** Works out what makes objects as they are described. It changes nothing (decision 51). */
@Injectable()
export class ApplyPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @KindsOf private readonly kinds: Kinds,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
    @Inject(ImageVolumes) private readonly imageVolumes: ImageVolumes,
    @Inject(PlannedTraffic) private readonly traffic: PlannedTraffic,
  ) {}

  /** @throws Fault `invalid` for a malformed request. What is wrong with single objects is in the plan */
  async plan(caller: Caller, post: ApplyPost, facts: RunFacts = {}): Promise<Planned> {
    const given = givenObjects(post, caller.project);
    await this.store.read((view) => {
      if (isCompose(post.set)) refuseSecondService(view, markPrefix(caller.project, post.set), given);
    });
    const order = orderOf(isCompose(post.set) ? await this.imageVolumes.add(caller, post.set, given, facts.pulled) : given);
    const { objects } = order;
    const { plan, checkpointed } = await this.bestPlan(caller, post, order, facts);
    if (!plan.changes.some((change) => change.fresh_root || changesImage(change))) return { plan, objects, checkpointed };
    // A client without these fields may send the requests of the plan itself, and then takes no snapshots.
    const isRunByServer = facts.isShown !== true || post.merge === true || post.merge_is_default === true;
    const scope =
      isCompose(post.set) && isRunByServer ? this.store.readNow((view) => updateScope(view, caller, post, plan, objects)) : undefined;
    return { plan: withFormerRoots({ ...plan, errors: [...plan.errors, ...(scope?.errors ?? [])] }, scope), objects, checkpointed };
  }

  private bestPlan(caller: Caller, post: ApplyPost, order: Order, facts: RunFacts): Promise<Draft> {
    return this.scheduler.run('plan', { owner: clientOf(caller), signal: caller.signal }, async () => {
      if (!post.prepares) return await this.planOnce(caller, post, order, facts, 'first');
      const careful = await this.planOnce(caller, post, order, facts, 'last');
      if (careful.plan.errors.length === 0 || !careful.plan.changes.some(deletesInstance)) return careful;
      // The successors of instances may need their addresses and their share of the limits.
      const bold = await this.planOnce(caller, post, order, facts, 'first');
      const { plan } = bold;
      if (!plan.changes.some(({ kind, action }) => kind === 'instance' && action === 'create')) return bold;
      const message = `It is deleted before the other changes, and is lost if they fail. Otherwise: ${careful.plan.errors[0]?.message}`;
      const notes = [...plan.notes, ...plan.changes.filter(deletesInstance).map((one) => ({ ...nameOf(one), message }))];
      return { ...bold, plan: { ...plan, notes } };
    });
  }

  /** @param deleting When instances are deleted. Other objects are always deleted last. */
  private async planOnce(
    caller: Caller,
    post: ApplyPost,
    { objects, circles, attachers }: Order,
    facts: RunFacts,
    deleting: 'first' | 'last',
  ): Promise<Draft> {
    const prefix = markPrefix(caller.project, post.set);
    const scene = new Scene(this.store, caller, attachers, {
      ...facts,
      isCompose: isCompose(post.set),
      markPrefix: prefix,
      objects,
      recreate: post.recreate ?? [],
      isAlone: post.no_deps === true,
      rollsBack: post.no_rollback !== true,
      waitSeconds: post.wait_timeout ?? 0,
    });
    try {
      const written = post.merge ? (scene.read((view) => findStack(view, caller.project, post.set))?.written ?? {}) : undefined;
      const projects = new Set(['', caller.project, ...objects.map(({ project }) => project)]);
      const leftOver = (post.prune ? this.leftOver(scene, prefix, objects) : []).filter((one) => !this.leaveToOthers(scene, one));
      for (const one of leftOver) scene.pruned.set(one.mark, nameOf(one));
      const removals = leftOver.map(nameOf).map((one): Task => [one, () => this.removal(scene, one, projects)]);
      const volumes = scene.read((view) => volumesOfStack(view, caller.project, post.set));
      const described = new Set(objects.map((one) => objectUrl(one)));
      const owner = { set: post.set, prefix, written, described, volumes, limits: new DefaultLimits(scene) };
      const others = objects.map((one): Task => [one, () => this.change(scene, one, owner, circles.get(one))]);
      const isFirst = ([{ kind }]: Task): boolean => kind === 'instance' && deleting === 'first';
      const tasks = [...removals.filter(isFirst), ...others, ...removals.filter((one) => !isFirst(one))];
      const { changes, errors } = await carryOut(tasks, caller);
      if (errors.length === 0) errors.push(...(await sharingErrors(scene, objects, caller)));
      if (facts.isShown && errors.length === 0) await this.traffic.note(scene, objects);
      const plan = {
        changes,
        unchanged: Math.max(0, tasks.length - changes.length - errors.length),
        errors: withoutSequels(errors),
        notes: scene.notes,
        ...(errors.length === 0 && { ...routesOfObjects(scene, objects), ...newPortsOfObjects(scene, objects) }),
      };
      const { checkpointed } = scene;
      if (errors.length > 0)
        return { plan: { ...plan, changes: changes.map((change) => ({ ...change, steps: [], undo: [] })) }, checkpointed };
      // A stopped instance leaves its ports and devices to its successor.
      const stops = changes.filter(deletesInstance).flatMap(({ steps }) => steps.filter(({ type }) => type === 'stop'));
      const prepare = [...scene.marking, ...scene.releasing, ...(deleting === 'last' ? stops : [])];
      return { plan: prepare.length === 0 ? plan : { ...plan, prepare }, checkpointed };
    } finally {
      await scene.close();
    }
  }

  private async change(
    scene: Scene,
    wanted: ApplyObject,
    { set, prefix, written, volumes, described, limits }: Owner,
    circle: string | undefined,
  ): Promise<ApplyChange | undefined> {
    if (circle !== undefined) throw invalid(circle);
    const [kind, url, mark] = [this.kinds[wanted.kind], objectUrl(wanted), markOf(prefix, wanted)];
    // A comparison would tell a viewer whether a guess is right.
    const hasSecrets = kind.hasSecrets === true || Object.keys(wanted.config).some((key) => secrecyOf(key) === 'secret');
    scene.demand(wanted, hasSecrets ? 'PUT' : 'GET', url);
    const found = kind.find(scene, wanted);
    if (found !== undefined && hasLabels(found.config) && [found.config, wanted.config].flatMap(Object.keys).some(mayBeLabel))
      scene.demand(wanted, 'PUT', url);
    noteIdleSchedule(scene, set, wanted, found);
    if (found === undefined) {
      scene.demand(wanted, 'POST', collectionUrl(wanted));
      const others = volumes.filter((one) => !described.has(objectUrl(one)));
      if (wanted.kind === 'volume') refuseEmptyTwin(wanted, others, scene.facts);
      const config = { ...settingsOf(wanted.config), [APPLY_KEYS.set]: mark };
      return allowed(
        scene,
        'create',
        wanted,
        await createProtected(scene, kind, limits.add({ ...wanted, config }, undefined), scene.facts.isCompose ? written : undefined),
      );
    }
    const isOwn = found.config[APPLY_KEYS.set] === mark;
    const hasMoved = volumes.some((one) => objectUrl(one) === url && one.hasMoved);
    if (hasMoved && scene.may('PUT', wanted)) scene.marking.push(markStep(found.url ?? url, [mark]));
    if (wanted.exclusive && !isOwn && !hasMoved)
      throw invalid('It exists already, and this stack did not create it. Rename one of them, or use a different project');
    if (scene.facts.isCompose && wanted.kind === 'volume' && !isOwn && !hasMoved) {
      scene.note(wanted, 'It exists already, and is used as it is. Mark it as external');
      return undefined;
    }
    claim(scene, wanted, found, mark);
    const own = scene.facts.isPartial ? presumedWritten(found, false) : written && (written[url] ?? presumedWritten(found, isOwn));
    const limited = limits.add(wanted, found);
    const whole = own === undefined ? limited : withForeign(limited, found, own);
    // A line that leaves a file opens no route, also with --exact.
    const merged = { ...whole, config: withPresentLocks(whole.config, found.config) };
    noteAdditions(scene, found, limited, merged);
    const outcome = await found.update(merged, wanted);
    return outcome && allowed(scene, 'update', wanted, outcome);
  }

  /** What has the mark of the set and is no longer described, users first. The caller learns nothing of objects that it may not see. */
  private leftOver(scene: Scene, prefix: string, objects: readonly ApplyObject[]): StackObject[] {
    // Whatever its member: a volume of a described name is never pruned.
    const described = new Set(objects.map((one) => objectUrl(one)));
    return scene
      .read((view) => objectsOfStacks(view, prefix))
      .filter((object) => ![object, object.stored].some((one) => described.has(objectUrl(one))) && scene.may('GET', object))
      .filter(({ kind }) => kind !== 'volume' || scene.facts.keepsVolumes !== true);
  }

  /** Takes the mark of the set off an object that other sets describe. @returns False if there are none, so that it is pruned */
  private leaveToOthers(scene: Scene, object: StackObject): boolean {
    const { mark } = object;
    const found = this.kinds[object.kind].find(scene, object);
    const others = marksOn(found?.config ?? {}, mark).filter((one) => one !== mark);
    if (others.length === 0) return false;
    scene.note(object, `It stays, because stack ${others.map((one) => quote(stackOfMark(one))).join(', ')} describes it too`);
    if (scene.may('PUT', object)) scene.marking.push(markStep(found?.url ?? objectUrl(object), others));
    return true;
  }

  /** @param projects Those that the request names. A tenant elsewhere can mark its own objects, and must not block the set by that. */
  private async removal(scene: Scene, object: ApplyName, projects: ReadonlySet<string>): Promise<ApplyChange | undefined> {
    try {
      scene.demand(object, 'DELETE', objectUrl(object));
      const outcome = await this.kinds[object.kind].find(scene, object)?.remove();
      return outcome && allowed(scene, 'delete', object, outcome);
    } catch (error) {
      if (projects.has(object.project) || !(error instanceof Fault)) throw error;
      scene.note(object, `It is marked as part of the stack, but stays: ${publicMessageOf(error)}`);
      return undefined;
    }
  }
}

/** Records that this set describes an object of a different set, which then does not prune it. */
function claim(scene: Scene, object: ApplyName, found: Found, mark: string): void {
  const marks = marksOn(found.config, mark);
  const [owner] = marks;
  if (owner === undefined || marks.includes(mark)) return;
  if (scene.may('PUT', object)) scene.marking.push(markStep(found.url ?? objectUrl(object), [...marks, mark]));
  else
    scene.note(object, `Pruning stack ${quote(stackOfMark(owner))} can delete it: you may not record on it that this stack needs it too`);
}

async function carryOut(tasks: readonly Task[], caller: Caller): Promise<{ changes: ApplyChange[]; errors: ApplyMessage[] }> {
  const [changes, errors]: [ApplyChange[], ApplyMessage[]] = [[], []];
  let sinceMs = performance.now();
  for (const [object, plan] of tasks) {
    caller.signal.throwIfAborted();
    try {
      const change = await plan();
      if (change !== undefined) changes.push(change);
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      const remedy = remedyFor(error, { project: object.project || caller.project, caller });
      errors.push({ ...nameOf(object), message: publicMessageOf(error), ...remedy });
    }
    if (performance.now() - sinceMs < SLICE_MS) continue;
    await yielded();
    sinceMs = performance.now();
  }
  return { changes, errors };
}

/** After all changes, because a route may move from one instance to another. */
async function sharingErrors(scene: Scene, objects: readonly ApplyObject[], caller: Caller): Promise<ApplyMessage[]> {
  const sharing = new RouteSharing(scene);
  const check = async (object: ApplyObject): Promise<undefined> => {
    sharing.require(object);
  };
  const tasks = objects.map((one): Task => [one, () => check(one)]);
  return (await carryOut(tasks, caller)).errors;
}

/** The users of a refused volume miss it. Their advice, to create it, would mislead. */
function withoutSequels(errors: readonly ApplyMessage[]): ApplyMessage[] {
  const sequels = errors.filter(({ kind }) => kind === 'volume').map(({ pool, name }) => lacksVolume(pool, name));
  return errors.filter(({ kind, message }) => kind === 'volume' || !sequels.some((text) => message.includes(text)));
}

/** @throws Fault `forbidden` if the caller may not take one of the steps */
function allowed(scene: Scene, action: ApplyChange['action'], object: ApplyName, outcome: Outcome): ApplyChange {
  for (const step of outcome.steps) scene.demand(object, step.type === 'send' ? step.method : METHODS[step.type], step.url);
  const differences = (outcome.differences ?? []).map(shown);
  return { ...nameOf(object), action, needs_restart: [], restarts: false, deletes_data: false, undo: [], ...outcome, differences };
}

/** Plans end up in the logs of CI systems. */
function shown({ field, from, to }: ApplyDifference): ApplyDifference {
  const isSecret = field.startsWith('config.') && secrecyOf(field.slice('config.'.length)) === 'secret';
  const text = (value: string): string => (isSecret && value !== '' ? '(hidden)' : hideUrlSecrets(value));
  return { field, from: text(from), to: text(to) };
}
