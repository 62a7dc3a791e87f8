import { Fault } from '@incus/base/fault.js';
import type { ApplyMessage, ApplyName, ApplyObject, ApplyStep } from '@incus/api/server/apply.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { Rehearsal, type Tables } from '@incus/db/store/rehearsal.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT } from '../../access/caller.js';
import { authorize } from '../../access/decide.js';
import { nameOf, objectUrl } from './object-names.js';

/** What the objects of one plan share: the database as the changes so far would leave it. */
export class Scene {
  readonly notes: ApplyMessage[] = [];
  /** Steps that record which sets describe an object. They are no changes. */
  readonly marking: ApplyStep[] = [];
  /** What `--prune` deletes, by the mark that each object has. */
  readonly pruned = new Map<string, ApplyName>();
  private copy: Rehearsal | undefined;

  /** @param attachers See `Order.attachers`. */
  constructor(
    private readonly store: Store,
    private readonly caller: Caller,
    readonly attachers: ReadonlyMap<string, ApplyObject>,
  ) {}

  read<T>(work: (view: View) => T): T {
    return (this.copy ?? this.store).readNow(work);
  }

  /** Reads without the changes of the plan. @returns Undefined while it has none, and {@link read} says the same */
  readReal<T>(work: (view: View) => T): T | undefined {
    return this.copy === undefined ? undefined : this.store.readNow(work);
  }

  /** A plan without changes never copies the database. */
  async rehearsal(): Promise<Tables> {
    this.copy ??= await Rehearsal.of(this.store);
    return this.copy;
  }

  /** Whether the plan creates this project, which the rehearsal has. */
  isNewProject(name: string): boolean {
    return this.store.readNow((view) => findProject(view, name)) === undefined;
  }

  /** The caller as the requests about this object will have it. Its warnings become notes. */
  callerOf(object: ApplyName): Caller {
    return { ...this.caller, project: object.project || DEFAULT_PROJECT, allProjects: false, warn: (text) => this.note(object, text) };
  }

  /** Takes the decision that the request itself will get. @throws Fault `forbidden` */
  demand(object: ApplyName, method: string, url: string): void {
    const asked = { method, path: url.split('?')[0] ?? '', anonymous: false, claimsTrust: false };
    authorize(this.callerOf(object), asked, (project, feature) => this.read((view) => effectiveProject(view, project, feature)));
  }

  may(method: string, object: ApplyName): boolean {
    try {
      this.demand(object, method, objectUrl(object));
      return true;
    } catch (error) {
      if (error instanceof Fault) return false;
      throw error;
    }
  }

  note(object: ApplyName, message: string): void {
    this.notes.push({ ...nameOf(object), message });
  }

  async close(): Promise<void> {
    await this.copy?.close();
  }
}
