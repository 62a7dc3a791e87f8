/**
 * The second check of a request's rights, inside each transaction that writes for it. Every such transaction announces an event with the
 * request's requestor, and `lifecycleEvent` attaches the check. See docs/decisions/0074-rights-at-the-commit.md.
 */
import type { IncomingMessage } from 'node:http';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { EventLifecycleRequestor } from '@incus/api/server/event.js';
import { rightsRowsOf } from '@incus/db/repositories/access/rights-rows.js';
import type { View } from '@incus/db/store/store.js';
import { authorizerOf, demand } from './authorizer.js';
import { type Caller, type Limits, limitsOf } from './caller.js';
import { type Asked, authorize } from './decide.js';
import { projectObject } from './entitlements.js';
import { losesRoles } from './granted-roles.js';
import { UNLIMITED } from './engines.js';
import { type Need, needOf } from './needs.js';
import { losesRights, type TrustStore } from './trust.js';

/** What a transaction says that it does. */
export interface Write {
  readonly action: string;
  /** Below /1.0. */
  readonly path: readonly string[];
  /** Empty for an object of the server. */
  readonly project: string;
}

/** These record what has happened on the host already. A refusal would only make the database wrong. */
const REPORTS = /^(instance-(started|stopped|shutdown|restarted|paused|resumed)|cluster-member-(evacuated|restored))$/;

class AdmittedRequest {
  /** A request that fails may delete these again, whatever has become of its rights. */
  private readonly created = new Set<string>();

  constructor(
    private readonly caller: Caller,
    private readonly asked: Asked,
    private readonly trust: TrustStore,
    readonly limits: { readonly before: Limits; readonly now: () => Limits | undefined },
    private readonly newScriptlet: () => Caller['scriptlet'],
  ) {}

  require(view: View, write: Write | undefined): void {
    const object = JSON.stringify([write?.project, write?.path]);
    if (write !== undefined && (REPORTS.test(write.action) || (write.action.endsWith('-deleted') && this.created.has(object)))) return;
    const reduced = this.reducedCaller(view);
    try {
      if (reduced !== undefined) authorize(reduced, this.asked, (project, feature) => this.trust.effectiveProject(project, feature));
      if (write !== undefined) demandWrite(reduced ?? this.caller, write, reduced !== undefined);
    } catch (cause) {
      throw reduced === undefined ? cause : faultFrom('Your permissions were reduced during the request', cause);
    }
    if (write?.action.endsWith('-created') === true) this.created.add(object);
  }

  /** Whether the request would be refused now. */
  isRefused(view: View): boolean {
    try {
      this.require(view, undefined);
      return false;
    } catch (error) {
      return error instanceof Fault && error.kind === 'forbidden';
    }
  }

  /** @returns Undefined if the caller has lost nothing. */
  private reducedCaller(view: View): Caller | undefined {
    const { identity, requestor } = this.caller;
    const { before } = this.limits;
    // Certification repeats this read, so a revocation that a different member commits first is a conflict.
    rightsRowsOf(view, requestor.username, before.roles?.groups ?? []);
    const now = this.limits.now();
    if (now === undefined) throw new Fault('forbidden', 'Your access was revoked during the request');
    const [former, present] = [before.roles?.authorizer, now.roles?.authorizer];
    const hasLostRoles = former !== present && (former === undefined || present === undefined || losesRoles(former, present));
    const scriptlet = this.newScriptlet();
    if (!hasLostRoles && !scriptlet && !losesRights({ projects: before.projects }, { projects: now.projects })) return undefined;
    return { ...this.caller, identity: { ...identity, ...now } as Caller['identity'], scriptlet: scriptlet ?? this.caller.scriptlet };
  }
}

/** The path of the request has been judged for its own project only. */
function demandWrite(caller: Caller, { action, path, project }: Write, isReduced: boolean): void {
  if (project === '' || project === caller.project || authorizerOf(caller) === UNLIMITED) return;
  const creation = action.endsWith('-created') ? needOf('POST', path.slice(0, -1), false) : undefined;
  // A launch caches its image in the project whose images the caller uses.
  if (isCreation(creation) && creation.entitlement !== 'can_create_images') demand(caller, creation.entitlement, projectObject(project));
  // Such a write was allowed for a project that the body names, or is a consequence of one in the caller's own.
  if (isReduced) demand(caller, 'can_create_instances', projectObject(project));
}

const isCreation = (need: Need | undefined): need is Need => need?.type === 'project' && need.name === '';

const admitted = new WeakMap<EventLifecycleRequestor, AdmittedRequest>();

/** For work that goes on after its request. @throws Fault `forbidden` if the caller's access was revoked */
export function presentIdentity({ identity, requestor }: Caller): Caller['identity'] {
  const limits = admitted.get(requestor)?.limits;
  const now = limits === undefined ? {} : limits.now();
  if (now === undefined) throw new Fault('forbidden', 'Your access was revoked during the request');
  return { ...identity, ...now } as Caller['identity'];
}

/** Whether the caller has lost the right to its request since that arrived. */
export const hasLostRight = (view: View, { requestor }: Caller): boolean => admitted.get(requestor)?.isRefused(view) === true;

/** Call it for each request that `authorize` has let pass. @param behind The caller for whom the daemon has sent it. */
export function checkAgainAtCommit(caller: Caller, asked: Asked, request: IncomingMessage, trust: TrustStore, behind?: Caller): void {
  const { method, path } = asked;
  // Joining or leaving a cluster replaces the database, and the caller's certificate with it.
  if (method === 'GET' || !path.startsWith('/1.0') || path === '/1.0/cluster') return;
  const now = behind === undefined ? trust.limitsOf(caller, request) : admitted.get(behind.requestor)?.limits.now;
  if (now === undefined) return;
  // A forwarded request has the rights that its first member found, which may be gone by now.
  const before = caller.identity.kind === 'member' ? limitsOf(caller) : now();
  if (before === undefined) return;
  admitted.set(caller.requestor, new AdmittedRequest(caller, asked, trust, { before, now }, trust.scriptlet.follower(caller, behind)));
}

const preconditions = new WeakMap<EventLifecycleRequestor, () => void>();

/** Repeats a precondition of the request wherever its rights are checked again. */
export function requireAtCommit(requestor: EventLifecycleRequestor, check: () => void): void {
  preconditions.set(requestor, check);
}

/**
 * For a transaction without an event, and for work that has waited and changes no row.
 * @throws Fault `forbidden` if the request of this requestor would be refused now, or writes to a project that is closed to it
 */
export function requireRights(view: View, requestor: EventLifecycleRequestor, write?: Write): void {
  admitted.get(requestor)?.require(view, write);
  const precondition = preconditions.get(requestor);
  if (precondition !== undefined && !REPORTS.test(write?.action ?? '')) precondition();
}
