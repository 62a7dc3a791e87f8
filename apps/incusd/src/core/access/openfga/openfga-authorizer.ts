import { Fault } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Authorizer } from '../engines.js';
import { type Entitlement, type ObjectRef, type ObjectType, projectObject, type Role, roleFor, SERVER } from '../entitlements.js';
import { type GrantedRole, GrantedRoles } from '../granted-roles.js';
import type { OpenFgaClient } from './openfga-client.js';
import { isNameable, objectId, objectOf, userId } from './openfga-object.js';
import type { Question } from './openfga-questions.js';

/** Roles in the model of Incus. An administrator of a project may do what ours calls `manager`, and has nothing above that. */
const RELATIONS = ['viewer', 'user', 'operator', 'admin'] as const satisfies readonly Role[];

/** By default OpenFGA ends a list after so long, without a sign that it is incomplete. */
const LIST_DEADLINE_MS = 3000;

const SLOW_LIST =
  'OpenFGA took 3 s or more to list objects. It truncates lists at OPENFGA_LIST_OBJECTS_DEADLINE (3 s by default), so permissions may be missing';

/**
 * What an OpenFGA store allows one person. Roles on the server and on projects are read at once. Entitlements on single objects are
 * read when a request needs them ({@link load}), and are denied until then.
 */
export class OpenFgaAuthorizer implements Authorizer {
  readonly filtersLists = true;
  readonly projects: ReadonlySet<string> | undefined;
  /** Ids of the objects that the roles do not cover. */
  private readonly answers = new Map<Question, ReadonlySet<string>>();
  private readonly asking = new Map<Question, Promise<void>>();

  private constructor(
    private readonly lists: Lists,
    readonly roles: GrantedRoles,
    /** Questions that a service asked although no request had announced them. They are loaded for every later request. */
    private readonly unforeseen: Set<Question>,
  ) {
    this.projects = roles.projects;
  }

  /**
   * @param previous Earlier rights of the same person.
   * @param ended The IDs whose grants were meant for a former object of that name. They count for nothing.
   * @throws Fault `unavailable`, or `forbidden` for a name that OpenFGA cannot have
   */
  static async of(
    client: OpenFgaClient,
    username: string,
    previous?: OpenFgaAuthorizer,
    ended: ReadonlySet<string> = new Set(),
  ): Promise<OpenFgaAuthorizer> {
    const user = userId(username);
    if (username === '*' || !isNameable(user))
      throw new Fault('forbidden', `OpenFGA cannot have a user named ${quote(username)}. Choose a different claim with oidc.claim`);
    const lists = new Lists(client, user, ended);
    const onServer = await lists.roles('server', RELATIONS);
    const onProjects = await lists.roles('project', RELATIONS.slice(onServer.length));
    return new OpenFgaAuthorizer(lists, new GrantedRoles([...onServer, ...onProjects]), previous?.unforeseen ?? new Set());
  }

  /** As OpenFGA names the person. */
  get user(): string {
    return this.lists.user;
  }

  /** Set when an answer may be incomplete. */
  get warning(): string | undefined {
    return this.lists.wasSlow ? SLOW_LIST : undefined;
  }

  /** Questions whose answers gave the person something beyond the roles. */
  get granting(): Question[] {
    return [...this.answers].filter(([, ids]) => ids.size > 0).map(([question]) => question);
  }

  knows(question: Question): boolean {
    const [entitlement, type] = partsOf(question);
    return this.answers.has(question) || this.roles.allows(entitlement, { type, project: '', name: '' });
  }

  /** @throws Fault `unavailable` */
  async load(questions: readonly Question[]): Promise<void> {
    const open = [...questions, ...this.unforeseen].filter((question) => !this.knows(question));
    for (const question of open)
      if (!this.asking.has(question))
        this.asking.set(
          question,
          this.ask(question).finally(() => this.asking.delete(question)),
        );
    await Promise.all(open.flatMap((question) => this.asking.get(question) ?? []));
  }

  private async ask(question: Question): Promise<void> {
    const [entitlement, type] = partsOf(question);
    const objects = (await this.lists.objects(entitlement, type)).map(objectOf);
    this.answers.set(question, new Set(objects.filter((object) => !this.roles.allows(entitlement, object)).map(objectId)));
  }

  /** Roles on the server and on projects, without those that a higher one includes. */
  get shown(): AuthRole[] {
    const highest = new Map(this.roles.granted.map((granted) => [objectId(granted.object), granted]));
    return [...highest.values()].map(({ role, object: { type, project, name } }) =>
      type === 'server' ? { role, type, project: '', name: '' } : { role, type, project, name },
    );
  }

  allows(entitlement: Entitlement, object: ObjectRef): boolean {
    if (this.roles.allows(entitlement, object)) return true;
    if (object.name === '') return false;
    const question: Question = `${entitlement} ${object.type}`;
    const ids = this.answers.get(question);
    if (ids === undefined && roleFor(entitlement, object.type) !== undefined) this.unforeseen.add(question);
    return ids?.has(objectId(object)) === true;
  }

  refusal(entitlement: Entitlement, object: ObjectRef): Fault {
    const question: Question = `${entitlement} ${object.type}`;
    if (object.name !== '' && this.unforeseen.has(question) && !this.knows(question))
      return new Fault('unavailable', `OpenFGA has not been asked about ${quote(entitlement)} yet; try again`);
    const on = object.name === '' ? `every ${nameOf(object.type)} of project ${quote(object.project)}` : quote(objectId(object));
    return new Fault('forbidden', `OpenFGA does not grant ${quote(entitlement)} on ${on}`, coded('lacks-rights'));
  }

  /** Whether the person has lost a right. @param after Must know every question of {@link granting}. */
  isLessIn(after: OpenFgaAuthorizer): boolean {
    if (after.roles.hasRole('admin', SERVER)) return false;
    const { granted } = this.roles;
    if (granted.some(({ role, object }) => !after.roles.hasRole(role, object))) return true;
    return [...this.answers].some(([question, ids]) => [...ids].some((id) => !after.allows(partsOf(question)[0], objectOf(id))));
  }
}

/** Lists the objects of one person. */
class Lists {
  wasSlow = false;

  constructor(
    private readonly client: OpenFgaClient,
    readonly user: string,
    private readonly ended: ReadonlySet<string>,
  ) {}

  async objects(relation: string, type: ObjectType): Promise<readonly string[]> {
    const startMs = performance.now();
    const ids = await this.client.listObjects(this.user, relation, type);
    this.wasSlow ||= performance.now() - startMs >= LIST_DEADLINE_MS;
    if (this.ended.size === 0) return ids;
    return ids.filter((id) => !this.ended.has(id) && !this.ended.has(objectId(projectObject(objectOf(id).project))));
  }

  /** @param roles In ascending order. Each includes those before it, so the search ends at the first that the person lacks. */
  async roles(type: 'server' | 'project', roles: readonly Role[]): Promise<GrantedRole[]> {
    const found: GrantedRole[][] = [];
    for (const role of roles) {
      const ids = (await this.objects(role, type)).filter((id) => type !== 'server' || id === objectId(SERVER));
      if (ids.length === 0) break;
      found.push(ids.map((id) => ({ role, object: type === 'server' ? SERVER : projectObject(objectOf(id).name) })));
    }
    return found.flat();
  }
}

const partsOf = (question: Question): [Entitlement, ObjectType] => question.split(' ') as [Entitlement, ObjectType];

const nameOf = (type: ObjectType): string => type.replaceAll('_', ' ');
