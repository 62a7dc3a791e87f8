/** Routes are read from the key of each instance, so no rename, move or restore has to update them. */
import { GRANTS_KEY, parseDomains } from '@incus/api/ingress/domains.js';
import { hostsOverlap, isOptionKey, portOf, ROUTES_KEY, routesOf, type RouteSpec, wildcardOf } from '@incus/api/ingress/route-config.js';
import type { RouteOptions } from '@incus/api/ingress/route-options.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { IMAGE_PORTS_KEY } from '@incus/api/instances/oci-config.js';
import type { CapturedChange } from '../../store/capture.js';
import type { View } from '../../store/store.types.js';

/** The routes in the server's own configuration are claims of the default project, with this ID for their instance and member. */
export const SERVER_ID = 0;

/** One route of one instance, or of the server, whose name as an instance is empty. */
export interface RouteClaim extends RouteSpec {
  readonly port: number;
  readonly options: RouteOptions;
  /** The route names no port, so a different image may change it. */
  readonly followsImage?: boolean;
  readonly instanceId: number;
  readonly instance: string;
  readonly projectId: number;
  readonly project: string;
  readonly nodeId: number;
}

const IS_OPTION = `key > '${ROUTES_KEY}.' AND key < '${ROUTES_KEY}/'`;

/** The key is part of the text, and the joins are in this order, so that SQLite uses the partial index. */
const CLAIMS = `SELECT c.value, i.id AS instanceId, i.name AS instance, p.id AS projectId, p.name AS project, i.node_id AS nodeId,
    (SELECT e.value FROM instances_config e WHERE e.instance_id = i.id AND e.key = '${IMAGE_PORTS_KEY}') AS exposed,
    (SELECT json_group_object(key, value) FROM instances_config WHERE instance_id = i.id AND ${IS_OPTION}) AS options
  FROM instances_config c CROSS JOIN instances i ON i.id = c.instance_id CROSS JOIN projects p ON p.id = i.project_id
  WHERE c.key = '${ROUTES_KEY}'`;

interface ClaimRow extends Omit<RouteClaim, keyof RouteSpec | 'followsImage'> {
  readonly value: string;
  readonly exposed: string | null;
  /** The keys of the options, as JSON. */
  readonly options: string;
}

const claimsIn = ({ value, exposed, options, instanceId, instance, projectId, project, nodeId }: ClaimRow): RouteClaim[] =>
  routesOf({ ...(JSON.parse(options) as ConfigMap), [ROUTES_KEY]: value }).map((route) => ({
    host: route.host,
    path: route.path,
    port: portOf(route, exposed ?? ''),
    options: route.options ?? {},
    followsImage: route.port === undefined,
    instanceId,
    instance,
    projectId,
    project,
    nodeId,
  }));

const claimsWhere = (view: View, condition: string, ...params: (string | number)[]): RouteClaim[] =>
  view.all<ClaimRow>(`${CLAIMS} AND ${condition} ORDER BY c.instance_id`, ...params).flatMap(claimsIn);

const SERVER_CLAIMS = `SELECT c.value, ${SERVER_ID} AS instanceId, '' AS instance, p.id AS projectId, p.name AS project, ${SERVER_ID} AS nodeId,
    '' AS exposed, (SELECT json_group_object(key, value) FROM config WHERE ${IS_OPTION}) AS options
  FROM config c CROSS JOIN projects p ON p.name = 'default' WHERE c.key = '${ROUTES_KEY}'`;

export const serverRouteClaims = (view: View): RouteClaim[] => view.all<ClaimRow>(SERVER_CLAIMS).flatMap(claimsIn);

export const listRouteClaims = (view: View): RouteClaim[] => [...serverRouteClaims(view), ...claimsWhere(view, '1')];

export const routedInstancesOfProject = (view: View, projectId: number): number[] => [
  ...new Set(claimsWhere(view, 'c.instance_id IN (SELECT id FROM instances WHERE project_id = ?)', projectId).map((one) => one.instanceId)),
];

/** With {@link SERVER_ID}. */
export const listRoutedInstances = (view: View): number[] => [
  SERVER_ID,
  ...view.all<{ id: number }>(`SELECT instance_id AS id FROM instances_config WHERE key = '${ROUTES_KEY}' ORDER BY 1`).map(({ id }) => id),
];

export const routeClaimsOfInstance = (view: View, id: number): RouteClaim[] =>
  id === SERVER_ID ? serverRouteClaims(view) : claimsWhere(view, 'c.instance_id = ?', id);

export const routeClaimsOfProject = (view: View, project: string): RouteClaim[] => claimsWhere(view, 'p.name = ?', project);

export const hasRouteClaims = (view: View): boolean => view.get(`${CLAIMS} LIMIT 1`) !== undefined;

/** A value with one route in its usual spelling, which then begins with the host. Otherwise empty. Schema 26 has an index with this text. */
const PLAIN_ROUTE = "iif(value GLOB '*[^a-z0-9.*:/-]*', '', value)";

const BEGINNING_WITH = `c.instance_id IN (SELECT instance_id FROM (SELECT value ->> 0 AS low, value ->> 1 AS high FROM json_each(?))
  CROSS JOIN instances_config WHERE key = '${ROUTES_KEY}' AND ${PLAIN_ROUTE} BETWEEN low AND high)`;

/** SQL selects the candidates, so transactions about unrelated hosts do not conflict. Only a wildcard looks at all routes. */
export function overlappingClaims(view: View, host: string): RouteClaim[] {
  const patterns = [host.replace('*', ''), wildcardOf(host)].map((text) => `%${text}%`);
  const mentions = '(c.value LIKE ? OR c.value LIKE ?)';
  const ranges = JSON.stringify([['', ''], ...[host, wildcardOf(host)].map((text) => [text, `${text}:~`])]);
  const found = host.startsWith('*')
    ? claimsWhere(view, mentions, ...patterns)
    : claimsWhere(view, `${BEGINNING_WITH} AND ${mentions}`, ranges, ...patterns);
  return [...serverRouteClaims(view), ...found].filter((claim) => hostsOverlap(claim.host, host));
}

export interface DomainGrant {
  readonly project: string;
  readonly domain: string;
}

export const listDomainGrants = (view: View): DomainGrant[] =>
  view
    .all<{ project: string; value: string }>(
      'SELECT p.name AS project, c.value FROM projects p JOIN projects_config c ON c.project_id = p.id AND c.key = ? ORDER BY p.id',
      GRANTS_KEY,
    )
    .flatMap(({ project, value }) => parseDomains(value).map((domain) => ({ project, domain })));

/**
 * Whose claims a changed row may have changed. `mayAdd`: also if that instance has had none.
 * @returns Undefined for a row that claims do not depend on, and for that of a project.
 */
export function claimChangeOf({ table, before, after }: CapturedChange): { id: number; mayAdd: boolean } | undefined {
  if (table === 'instances_config' || table === 'config') {
    const keys = [before?.['key'], after?.['key']].map(String);
    if (!keys.some((key) => key === ROUTES_KEY || key === IMAGE_PORTS_KEY || isOptionKey(key))) return undefined;
    if (table === 'config') return { id: SERVER_ID, mayAdd: true };
    return { id: Number((after ?? before)?.['instance_id']), mayAdd: keys.includes(ROUTES_KEY) };
  }
  if (table !== 'instances' || before === undefined || after === undefined) return undefined;
  if (['name', 'project_id', 'node_id'].every((column) => before[column] === after[column])) return undefined;
  return { id: Number(after['id']), mayAdd: false };
}
