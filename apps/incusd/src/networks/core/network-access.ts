import { faultFrom, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isFalseOrEmpty, quote } from '@incus/api/values/go-text.js';
import { networkAllowed as isNetworkAllowed } from '@incus/api/projects/project-restrictions.js';
import { getNetwork, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import {
  effectiveProjectOf,
  getProject,
  listProjects,
  type ProjectFeature,
  type ProjectRecord,
} from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isClosedStackNetwork } from '@incus/api/server/stack-networks.js';
import { authorizerOf } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';

/** The project that a request names, and the project that owns its networks. */
export interface NetworkScope {
  readonly requested: ProjectRecord;
  readonly owner: string;
}

/** @throws Fault `not-found` */
export function scopeOf(view: View, project: string, feature: ProjectFeature): NetworkScope {
  try {
    const requested = getProject(view, project);
    return { requested, owner: effectiveProjectOf(requested, feature) };
  } catch (error) {
    throw faultFrom(`Failed to load project ${quote(project)}`, error);
  }
}

/**
 * Loads a managed network that the caller's project may use.
 * @param member Whose member-specific keys are included.
 * @throws Fault `not-found`
 */
export function loadNetwork(view: View, member: string, caller: Caller, name: string): NetworkRecord {
  const scope = scopeOf(view, caller.project, 'networks');
  try {
    const network = getNetwork(view, member, scope.owner, name);
    if (isNetworkShown(view, caller, scope, name, network)) return network;
  } catch (error) {
    throw faultFrom('Failed loading network', error);
  }
  throw notFound('Network not found', coded('missing network'));
}

/** A tenant may name the project `default` to read what it inherits. Then one of its own projects must allow the network. */
export function isNetworkShown(view: View, caller: Caller, scope: NetworkScope, name: string, managed: NetworkRecord | undefined): boolean {
  if (!networkAllowed(scope.requested, name, managed)) return false;
  const authorizer = authorizerOf(caller);
  if (authorizer.allows('can_view', { type: 'network', project: caller.project, name })) return true;
  const own = listProjects(view).filter((project) => authorizer.projects?.has(project.name) === true);
  return own.some((project) => effectiveProjectOf(project, 'networks') === scope.owner && networkAllowed(project, name, managed));
}

const names = (list: string | undefined): string[] => (list ?? '').split(',').map((name) => name.trim());

/** Whether a project may see and use a network. @param managed Undefined for an interface of the host. */
export const networkAllowed = (project: ProjectRecord, name: string, managed: Pick<NetworkRecord, 'config'> | undefined): boolean =>
  isNetworkAllowed(project.config, name, managed !== undefined) && !isClosedStackNetwork({ name, config: managed?.config ?? {} }, project);

/** Whether a project may see a network integration. */
export function integrationAllowed(project: Pick<ProjectRecord, 'config'>, integration: string): boolean {
  const { config } = project;
  if (isFalseOrEmpty(config['restricted'])) return true;
  const allowed = config['restricted.networks.integrations'] ?? '';
  return allowed === '' || names(allowed).includes(integration);
}
