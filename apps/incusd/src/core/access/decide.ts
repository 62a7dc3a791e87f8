import { Fault } from '@incus/base/fault.js';
import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import { authorizerOf } from './authorizer.js';
import { type Caller, DEFAULT_PROJECT, requireTrusted } from './caller.js';
import { type Authorizer, UNLIMITED } from './engines.js';
import { type ObjectRef, projectObject, SERVER } from './entitlements.js';
import { type Need, needOf } from './needs.js';

export interface Asked {
  readonly method: string;
  /** Path of the request, still escaped, without query. */
  readonly path: string;
  /** The route answers callers we do not know. */
  readonly anonymous: boolean;
  /** The caller says it is known (`X-Incus-authenticated`) and does not want to be served as a stranger. */
  readonly claimsTrust: boolean;
}

/** The project whose things a project uses. @throws Fault `not-found` */
export type EffectiveProject = (project: string, feature: ProjectFeature) => string;

/**
 * The one decision about who may ask for what, before anything is done.
 *
 * It goes by method, path and the project of the query. Projects that a body names are judged where it is read
 * (`requireProject`), and what lists show where they are made (`seesProject`).
 *
 * @throws Fault `forbidden`
 */
export function authorize(caller: Caller, asked: Asked, effectiveProject: EffectiveProject): void {
  if (!asked.anonymous || asked.claimsTrust) requireTrusted(caller);
  const path = segmentsOf(asked.path);
  // Strangers come with an invitation, members as what they are.
  const isBetweenMembers = path?.[1] === 'cluster' && (asked.anonymous || caller.identity.kind === 'member');
  if (path?.[0] === 'internal' && caller.identity.kind !== 'unix' && !isBetweenMembers) throw new Fault('forbidden', 'not authorized');
  if (path?.[0] === 'internal' && asked.anonymous) return;
  // Who may look at a volume may not yet reach into it; a connection that is upgraded is no reading at all.
  const reachesIn =
    path?.[1] === 'storage-pools' && path[3] === 'volumes' && (['files', 'sftp', 'nbd'].includes(path[6] ?? '') || path[8] === 'export');
  const exportsBucket = path?.[1] === 'storage-pools' && path[3] === 'buckets' && path[7] === 'export';
  const reads = (asked.method === 'GET' || asked.method === 'HEAD') && !reachesIn && !exportsBucket;
  const authorizer = authorizerOf(caller);
  if (authorizer !== UNLIMITED) authorizeLimited({ authorizer, caller, effectiveProject }, asked.method, reads, path);
  // A member calls an internal route only for a request that the scriptlet has allowed there.
  if (caller.scriptlet !== undefined && (path?.[0] !== 'internal' || caller.identity.kind === 'unix'))
    authorizeLimited({ authorizer: caller.scriptlet, caller, effectiveProject }, asked.method, reads, path);
}

interface Judged {
  readonly authorizer: Authorizer;
  readonly caller: Caller;
  readonly effectiveProject: EffectiveProject;
}

/** @param whole Segments of the whole path. */
function authorizeLimited(judged: Judged, method: string, reads: boolean, whole: readonly string[] | undefined): void {
  const { authorizer } = judged;
  // What cannot be read may mean anything.
  if (whole === undefined) throw authorizer.refusal('can_edit', SERVER);
  const [version, ...path] = whole;
  // The list of versions is for everybody, and so are logins and pages, which ask for what they show.
  if (version === undefined || version === 'oidc' || version === 'ui' || version === 'documentation' || version === '.well-known') return;
  if (version !== '1.0') throw authorizer.refusal('can_edit', SERVER);
  const need = needOf(method, path, reads);
  if (need !== undefined) authorizeNeed(judged, need, reads);
}

/** Whether {@link authorize} would let a request with this need pass. */
export function meets(caller: Caller, need: Need, effectiveProject: EffectiveProject): boolean {
  try {
    for (const authorizer of [authorizerOf(caller), caller.scriptlet ?? UNLIMITED])
      if (authorizer !== UNLIMITED) authorizeNeed({ authorizer, caller, effectiveProject }, need, need.entitlement === 'can_view');
    return true;
  } catch (error) {
    if (error instanceof Fault && (error.kind === 'forbidden' || error.kind === 'not-found')) return false;
    throw error;
  }
}

function authorizeNeed(judged: Judged, need: Need, reads: boolean): void {
  const { authorizer } = judged;
  if (need.type !== 'project' || need.name === '') {
    if (isOfServer(need)) return demandOf(authorizer, need, { type: need.type, project: '', name: need.name });
    return authorizeInProject(judged, need, reads);
  }
  demandOf(authorizer, need, projectObject(need.name));
}

const isOfServer = ({ type }: Need): boolean =>
  type === 'server' || type === 'storage_pool' || type === 'certificate' || type === 'network_integration';

function demandOf(authorizer: Authorizer, need: Need, object: ObjectRef): void {
  if (!authorizer.allows(need.entitlement, object)) throw authorizer.refusal(need.entitlement, object, need.isList);
}

/** Things of projects, in the one that the query names. */
function authorizeInProject({ authorizer, caller, effectiveProject }: Judged, need: Need, reads: boolean): void {
  const { feature, entitlement } = need;
  const objectIn = (name: string): ObjectRef =>
    need.type === 'project' ? projectObject(name) : { type: need.type, project: name, name: need.name };
  const isFilteredRead = reads && need.isFiltered === true;
  // In no project means in every project.
  if (caller.allProjects) return isFilteredRead ? undefined : demandOf(authorizer, need, objectIn(''));
  const object = objectIn(caller.project);
  if (isFilteredRead && authorizer.filtersLists) return;
  if (!authorizer.allows(entitlement, object)) {
    const inherits = (name: string): boolean => feature !== undefined && effectiveProject(name, feature) === DEFAULT_PROJECT;
    const isSingle = need.isInherited === true && need.isList !== true;
    if (reads && isSingle && caller.project === DEFAULT_PROJECT && [...(authorizer.projects ?? [])].some(inherits)) return;
    throw authorizer.refusal(entitlement, object, reads && need.isList === true);
  }
  if (reads || feature === undefined) return;
  const home = objectIn(effectiveProject(caller.project, feature));
  if (!authorizer.allows(entitlement, home)) throw authorizer.refusal(entitlement, home);
}

/** The path as the router reads it: decoded, and without what follows a `#`. @returns Undefined when it cannot be decoded. */
function segmentsOf(path: string): string[] | undefined {
  try {
    return (path.split('#')[0] ?? '')
      .split('/')
      .filter((segment) => segment !== '')
      .map(decodeURIComponent);
  } catch {
    return undefined;
  }
}
