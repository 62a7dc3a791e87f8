/**
 * A host belongs to one project, and lies in the domains granted to it. Admission checks that before work begins, and the store at the
 * end of every transaction. See docs/decisions/0110-routes.md.
 */
import { conflict, type Fault, invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { GRANTS_KEY, isInDomain, parseDomains } from '@incus/api/ingress/domains.js';
import {
  coversHost,
  isOptionKey,
  optionOfKey,
  routeName,
  ROUTES_KEY,
  routesError,
  routesExcept,
  routesOf,
  type RouteSpec,
} from '@incus/api/ingress/route-config.js';
import { LOCK_OPTIONS } from '@incus/api/ingress/route-options.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { CapturedChange } from '../../store/capture.js';
import type { CommitCheck, View } from '../../store/store.types.js';
import { keptLocksOfHost, lockSourcesOf } from '../ingress/former-routes.repository.js';
import {
  type DomainGrant,
  hasRouteClaims,
  listDomainGrants,
  listRouteClaims,
  overlappingClaims,
  type RouteClaim,
  routeClaimsOfInstance,
  SERVER_ID,
} from '../ingress/routes.repository.js';
import { findProject } from '../projects/projects.repository.js';
import type { Change, JudgedInstance } from './judged.js';

const FIELD = `config.${ROUTES_KEY}`;

/** Judges hosts in one state of the database. Its refusals name no object of a different project. */
export class HostRules {
  private readonly grants: readonly DomainGrant[];
  private readonly restricted = new Map<string, boolean>();

  /** @param leaving IDs of members whose routes do not count. */
  constructor(
    private readonly view: View,
    private readonly leaving?: ReadonlySet<number>,
  ) {
    this.grants = listDomainGrants(view);
  }

  /** @param instanceId Its present routes do not count. */
  refusal(project: string, host: string, instanceId: number | undefined): Fault | undefined {
    // Grants come first, so a tenant cannot probe for the names that are in use outside its domains.
    if (!this.isGranted(project, host)) return this.notGranted(project, host);
    // Browsers would send the console's cookies to the tenant, whatever the port.
    if (this.isRestricted(project) && this.apiNames().some((name) => coversHost(host, name)))
      return conflict(
        `Host ${quote(host)} is not available: it overlaps the name of this server's API`,
        because('in-use', FIELD, { label: 'Choose a different host' }),
      );
    const claims = overlappingClaims(this.view, host).filter(({ nodeId }) => !this.leaving?.has(nodeId));
    if (claims.every((claim) => claim.project === project || claim.instanceId === instanceId)) return undefined;
    return conflict(
      `Host ${quote(host)} is not available: a route of a different project overlaps it`,
      because(
        'in-use',
        FIELD,
        { label: 'Choose a different host' },
        { label: 'As an administrator, find that route', command: 'incus route list --all-projects' },
      ),
    );
  }

  /**
   * A project never gets the lock of a different one, whose users it would let in. So it must say itself who may visit such a host.
   * @param routes All that the instance will have.
   */
  lockRefusal(project: string, host: string, routes: readonly RouteSpec[]): Fault | undefined {
    if (!keptLocksOfHost(this.view, host).some((kept) => kept.project !== project && this.isGranted(kept.project, host))) return undefined;
    const own = [...routes, ...lockSourcesOf(this.view, project, host)].filter((source) => source.host === host);
    if (own.some(({ options }) => LOCK_OPTIONS.some((option) => options?.[option]))) return undefined;
    return conflict(
      `Host ${quote(host)} was locked in a different project, and would be open here. Give its route the option "password" or "allow"`,
      because('in-use', FIELD, { label: 'As an administrator, find that lock', command: 'incus route lock list --all-projects' }),
    );
  }

  /** The longest domain decides. A wildcard also needs each granted domain that it would answer for. */
  isGranted(project: string, host: string): boolean {
    const has = ({ domain }: DomainGrant): boolean => this.grants.some((one) => one.domain === domain && one.project === project);
    const [longest] = this.grants.filter(({ domain }) => isInDomain(host, domain)).sort((a, b) => b.domain.length - a.domain.length);
    if (longest === undefined ? this.isRestricted(project) : !has(longest)) return false;
    return !host.startsWith('*') || this.grants.filter(({ domain }) => coversHost(host, domain)).every(has);
  }

  private notGranted(project: string, host: string): Fault {
    const own = this.grants.filter((grant) => grant.project === project).map(({ domain }) => domain);
    const isOutside = this.isRestricted(project) && !own.some((domain) => isInDomain(host, domain));
    const allowed = own.length === 0 ? `it has no domain in ${GRANTS_KEY}` : `its routes must be in ${own.join(', ')}`;
    return invalid(
      `Host ${quote(host)} is not allowed in project ${quote(project)}: ${isOutside ? allowed : 'it overlaps a domain of a different project'}`,
      restrictedBy(project, [GRANTS_KEY], FIELD),
    );
  }

  private apiNames(): string[] {
    return parseDomains(this.view.get<{ value: string }>("SELECT value FROM config WHERE key = 'acme.domain'")?.value);
  }

  private isRestricted(project: string): boolean {
    const answer = this.restricted.get(project) ?? isRestrictedProject(findProject(this.view, project)?.config ?? {});
    this.restricted.set(project, answer);
    return answer;
  }
}

interface Claimant {
  readonly project: string;
  /** Undefined for a new instance. */
  readonly id: number | undefined;
  /** All that it will have. */
  readonly routes: readonly RouteSpec[];
}

function requireHosts(view: View, added: readonly RouteSpec[], { project, id, routes }: Claimant): void {
  const rules = new HostRules(view);
  for (const { host } of added) {
    const refusal = rules.refusal(project, host, id) ?? rules.lockRefusal(project, host, routes);
    if (refusal !== undefined) throw refusal;
  }
}

/** None for an invalid value, which may have any length: the validation of the key refuses it. */
function addedRoutes(after: ConfigMap, before: ConfigMap | undefined): RouteSpec[] {
  const value = after[ROUTES_KEY];
  if (!value || value === before?.[ROUTES_KEY] || routesError(value) !== undefined) return [];
  return routesExcept(routesOf(after), routesOf(before));
}

/** The added routes, and those whose options differ. */
export function changedRoutes(after: ConfigMap, before: ConfigMap = {}): RouteSpec[] {
  const isChanged = (key: string): boolean => isOptionKey(key) && (after[key] ?? '') !== (before[key] ?? '');
  const names = new Set(Object.keys({ ...before, ...after }).flatMap((key) => (isChanged(key) ? (optionOfKey(key)?.name ?? []) : [])));
  const edited = names.size === 0 || routesError(after[ROUTES_KEY] ?? '') ? [] : routesOf(after).filter((one) => names.has(routeName(one)));
  return [...addedRoutes(after, before), ...edited];
}

/** For the routes in the server's own configuration. @throws Fault `invalid` or `conflict` */
export function requireServerRoutesAllowed(view: View, before: ConfigMap, after: ConfigMap): void {
  const added = addedRoutes(after, before);
  if (added.length > 0) requireHosts(view, added, { project: 'default', id: SERVER_ID, routes: routesOf(after) });
}

/** @throws Fault `invalid` or `conflict` */
export function requireRoutesAllowed(view: View, { before, after: { project, config } }: Change<JudgedInstance>): void {
  const added = addedRoutes(config, before?.project === project ? before.config : undefined);
  if (added.length > 0) requireHosts(view, added, { project, id: before?.id, routes: routesOf(config) });
}

function claimingInstances({ table, before, after }: CapturedChange): number[] {
  if (after === undefined) return [];
  if (table === 'instances_config') return after['key'] === ROUTES_KEY ? [Number(after['instance_id'])] : [];
  return before !== undefined && before['project_id'] !== after['project_id'] ? [Number(after['id'])] : [];
}

/** It also covers rows that pass no admission, such as those of a joining server. */
export const HOSTS_HAVE_ONE_PROJECT: CommitCheck = {
  tables: ['instances', 'instances_config'],
  isNeeded: hasRouteClaims,
  run(before, after, changes) {
    const keyOf = ({ projectId, host }: RouteClaim): string => `${projectId} ${host}`;
    for (const id of new Set(changes.flatMap(claimingInstances))) {
      const known = new Set(routeClaimsOfInstance(before, id).map(keyOf));
      const routes = routeClaimsOfInstance(after, id);
      const added = routes.filter((claim) => !known.has(keyOf(claim)));
      if (added[0] !== undefined) requireHosts(after, added, { project: added[0].project, id, routes });
    }
  },
};

/** A change of the grants never takes a site down: the route has to be removed first. */
export const GRANTS_COVER_ROUTES: CommitCheck = {
  tables: ['projects_config'],
  run(_before, after, changes) {
    const rows = changes
      .map((change) => change.after ?? change.before ?? {})
      .filter(({ key }) => key === GRANTS_KEY || key === 'restricted');
    if (rows.length === 0) return;
    const rules = new HostRules(after);
    const outside = listRouteClaims(after).find(({ project, host }) => !rules.isGranted(project, host));
    if (outside === undefined) return;
    throw rows.some((row) => row['project_id'] === outside.projectId) ? leftOutside(outside) : coversOthers();
  },
};

const leftOutside = (claim: RouteClaim): Fault =>
  invalid(
    `Route ${quote(routeName(claim))} of ${claim.instance === '' ? 'the server' : `instance ${quote(claim.instance)}`} would be outside the domains of project ${quote(claim.project)}`,
    because(
      'in-use',
      `config.${GRANTS_KEY}`,
      { label: `Include its domain in ${GRANTS_KEY}` },
      {
        label: 'Remove the route',
        command: shellCommand(
          'incus',
          'route',
          'remove',
          ...(claim.instance === '' ? [] : [claim.instance]),
          routeName(claim),
          '--project',
          claim.project,
        ),
      },
    ),
  );

const coversOthers = (): Fault =>
  conflict(
    `A different project has a route in the domains of ${GRANTS_KEY}`,
    because('in-use', `config.${GRANTS_KEY}`, {
      label: 'Remove that route, or grant its host to its project first',
      command: 'incus route list --all-projects',
    }),
  );
