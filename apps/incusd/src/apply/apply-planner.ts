import { setImmediate as yielded } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Fault, invalid, publicMessageOf } from '@incus/base/fault.js';
import {
  APPLY_KEYS,
  APPLY_KINDS,
  type ApplyChange,
  type ApplyMessage,
  type ApplyName,
  type ApplyObject,
  type ApplyPlan,
  type ApplyPost,
} from '@incus/api/server/apply.js';
import { markedObjects } from '@incus/db/repositories/projects/applied-objects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT } from '../access/caller.js';
import { StoreOf } from '../store.port.js';
import { settingsOf } from './core/differences.js';
import { givenObjects } from './core/given-objects.js';
import type { Outcome } from './core/kind.js';
import { collectionUrl, markOf, markPrefix, nameOf, objectUrl } from './core/object-names.js';
import { orderOf } from './core/ordering.js';
import { Scene } from './core/scene.js';
import { type Kinds, KindsOf } from './kinds/kinds.js';

/** Each may hold a copy of the database. */
const PLANS_AT_ONCE = { all: 16, ofOneCaller: 4 };
/** Other requests are answered after this much planning. */
const SLICE_MS = 10;

const METHODS = { edit: 'PUT', start: 'PUT', stop: 'PUT', wait: 'GET' } as const;

type Task = readonly [object: ApplyName, plan: () => Promise<ApplyChange | undefined>];

/** Works out what makes objects as they are described. It changes nothing: the client sends the requests (decision 51). */
@Injectable()
export class ApplyPlanner {
  private readonly underway = new Map<Scene, string>();

  constructor(
    @StoreOf private readonly store: Store,
    @KindsOf private readonly kinds: Kinds,
  ) {}

  /** @throws Fault `invalid` for a malformed request. What is wrong with single objects is in the plan */
  async plan(caller: Caller, post: ApplyPost): Promise<ApplyPlan> {
    const { objects, circles, attachers } = orderOf(givenObjects(post, caller.project));
    const { username } = caller.requestor;
    const own = [...this.underway.values()].filter((one) => one === username).length;
    if (this.underway.size >= PLANS_AT_ONCE.all || own >= PLANS_AT_ONCE.ofOneCaller)
      throw new Fault('unavailable', 'The server is making too many plans at once. Try again');
    const [scene, prefix] = [new Scene(this.store, caller, attachers), markPrefix(caller.project, post.set)];
    this.underway.set(scene, username);
    try {
      await this.store.read(() => undefined);
      const projects = new Set(['', caller.project, ...objects.map(({ project }) => project)]);
      const leftOver = post.prune ? this.leftOver(scene, prefix, objects) : [];
      for (const one of leftOver) scene.pruned.set(markOf(prefix, one), one);
      const removals = leftOver.map((one): Task => [one, () => this.removal(scene, one, projects)]);
      const others = objects.map((one): Task => [one, () => this.change(scene, one, prefix, circles.get(one))]);
      // Instances go first: their successors may need their addresses, ports and share of the limits.
      const isFirst = ([{ kind }]: Task): boolean => kind === 'instance';
      const tasks = [...removals.filter(isFirst), ...others, ...removals.filter((one) => !isFirst(one))];
      const { changes, errors } = await carryOut(tasks, caller.signal);
      return {
        changes: errors.length === 0 ? changes : changes.map((change) => ({ ...change, steps: [], undo: [] })),
        unchanged: tasks.length - changes.length - errors.length,
        errors,
        notes: scene.notes,
      };
    } finally {
      this.underway.delete(scene);
      await scene.close();
    }
  }

  private async change(scene: Scene, wanted: ApplyObject, prefix: string, circle: string | undefined): Promise<ApplyChange | undefined> {
    if (circle !== undefined) throw invalid(circle);
    const [kind, url, mark] = [this.kinds[wanted.kind], objectUrl(wanted), markOf(prefix, wanted)];
    scene.demand(wanted, kind.hasSecrets ? 'PUT' : 'GET', url);
    const found = kind.find(scene, wanted);
    if (found === undefined) {
      scene.demand(wanted, 'POST', collectionUrl(wanted));
      const config = { ...settingsOf(wanted.config), [APPLY_KEYS.set]: mark };
      return allowed(scene, 'create', wanted, await kind.create(scene, { ...wanted, config }));
    }
    if (wanted.exclusive && found.config[APPLY_KEYS.set] !== mark)
      throw invalid('It exists already, and this set did not create it. Rename one of them, or use a different project');
    const outcome = await found.update(wanted);
    return outcome && allowed(scene, 'update', wanted, outcome);
  }

  /** What the set has created and no longer describes, users first. The caller learns nothing of objects that it may not see. */
  private leftOver(scene: Scene, prefix: string, objects: readonly ApplyObject[]): ApplyName[] {
    // Whatever its member: a volume of a described name is never pruned.
    const described = new Set(objects.map((one) => objectUrl(one)));
    return APPLY_KINDS.toReversed()
      .flatMap((kind) => scene.read((view) => markedObjects(view, kind, prefix)))
      .flatMap(({ mark, ...stored }) => {
        // A project may use the objects of the default one. The mark says through which project the object was created.
        const through = new URLSearchParams(mark.split('?')[1]).get('project');
        const object = { ...stored, project: stored.project === DEFAULT_PROJECT ? (through ?? stored.project) : stored.project };
        const isDescribed = [object, stored].some((one) => described.has(objectUrl(one)));
        return mark === markOf(prefix, object) && !isDescribed && scene.sees(object) ? [object] : [];
      });
  }

  /** @param projects Those that the request names. A tenant elsewhere can mark its own objects, and must not block the set by that. */
  private async removal(scene: Scene, object: ApplyName, projects: ReadonlySet<string>): Promise<ApplyChange | undefined> {
    try {
      scene.demand(object, 'DELETE', objectUrl(object));
      const outcome = await this.kinds[object.kind].find(scene, object)?.remove();
      return outcome && allowed(scene, 'delete', object, outcome);
    } catch (error) {
      if (projects.has(object.project) || !(error instanceof Fault)) throw error;
      scene.note(object, `It is marked as part of the set, but stays: ${publicMessageOf(error)}`);
      return undefined;
    }
  }
}

async function carryOut(tasks: readonly Task[], signal: AbortSignal): Promise<{ changes: ApplyChange[]; errors: ApplyMessage[] }> {
  const [changes, errors]: [ApplyChange[], ApplyMessage[]] = [[], []];
  let sinceMs = performance.now();
  for (const [object, plan] of tasks) {
    signal.throwIfAborted();
    try {
      const change = await plan();
      if (change !== undefined) changes.push(change);
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      errors.push({ ...nameOf(object), message: publicMessageOf(error) });
    }
    if (performance.now() - sinceMs < SLICE_MS) continue;
    await yielded();
    sinceMs = performance.now();
  }
  return { changes, errors };
}

/** @throws Fault `forbidden` if the caller may not take one of the steps */
function allowed(scene: Scene, action: ApplyChange['action'], object: ApplyName, outcome: Outcome): ApplyChange {
  for (const step of outcome.steps) scene.demand(object, step.type === 'send' ? step.method : METHODS[step.type], step.url);
  return { ...nameOf(object), action, differences: [], needs_restart: [], restarts: false, deletes_data: false, undo: [], ...outcome };
}
