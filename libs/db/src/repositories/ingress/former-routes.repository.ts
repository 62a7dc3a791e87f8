/** What a name keeps while it has no route: its lock, and whether somebody has removed that route. */
import { wildcardOf } from '@incus/api/ingress/route-config.js';
import { type Lock, lockIn, type LockSource } from '@incus/api/ingress/route-locks.js';
import type { Tx, View } from '../../store/store.types.js';
import { hasTable } from '../core/has-table.js';
import { overlappingClaims } from './routes.repository.js';

export interface FormerRoute {
  readonly projectId: number;
  readonly project: string;
  readonly host: string;
  readonly path: string;
  readonly options: Lock;
  /** False if it has only ended with its instance. */
  readonly isRemoved: boolean;
  readonly isOfServer: boolean;
}

interface Row extends Pick<FormerRoute, 'projectId' | 'project' | 'host' | 'path'>, Required<Lock> {
  readonly isRemoved: number;
  readonly isOfServer: number;
}

const ROWS = `SELECT f.project_id AS projectId, p.name AS project, f.host, f.path, f.allow, f.password, f.is_removed AS isRemoved,
  f.is_of_server AS isOfServer FROM former_routes f JOIN projects p ON p.id = f.project_id`;
const IS_LOCKED = "(f.allow <> '' OR f.password <> '')";

export const storesFormerRoutes = (view: View): boolean => hasTable(view, 'former_routes');

function formerWhere(view: View, condition: string, ...params: string[]): FormerRoute[] {
  const rows = storesFormerRoutes(view) ? view.all<Row>(`${ROWS} WHERE ${condition} ORDER BY f.host, f.path, p.id`, ...params) : [];
  return rows.map(({ allow, password, isRemoved, isOfServer, ...place }) => ({
    ...place,
    options: lockIn({ allow, password }),
    isRemoved: isRemoved === 1,
    isOfServer: isOfServer === 1,
  }));
}

export const findFormerRoute = (view: View, project: string, { host, path }: LockSource): FormerRoute | undefined =>
  formerWhere(view, 'f.host = ? AND f.path = ? AND p.name = ?', host, path, project)[0];

/** Of all projects. */
export const keptLocksOfHost = (view: View, host: string): FormerRoute[] => formerWhere(view, `f.host = ? AND ${IS_LOCKED}`, host);

/** @param project Undefined: all. */
export const listKeptLocks = (view: View, project?: string): FormerRoute[] =>
  project === undefined ? formerWhere(view, IS_LOCKED) : formerWhere(view, `p.name = ? AND ${IS_LOCKED}`, project);

/** All that can lock the routes of a host. */
export const lockSourcesOf = (view: View, project: string, host: string): LockSource[] =>
  [...overlappingClaims(view, host), ...keptLocksOfHost(view, host), ...keptLocksOfHost(view, wildcardOf(host))].filter(
    (source) => source.project === project,
  );

export function deleteFormerRoute(tx: Tx, { projectId, host, path }: Pick<FormerRoute, 'projectId' | 'host' | 'path'>): void {
  tx.run('DELETE FROM former_routes WHERE host = ? AND path = ? AND project_id = ?', host, path, projectId);
}

/** One that has neither a lock nor a removal needs no row. */
export function putFormerRoute(tx: Tx, route: Omit<FormerRoute, 'project'>): void {
  const { allow = '', password = '' } = route.options;
  deleteFormerRoute(tx, route);
  if (allow === '' && password === '' && !route.isRemoved) return;
  tx.run(
    'INSERT INTO former_routes (id, project_id, host, path, allow, password, is_removed, is_of_server) VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
    tx.nextId('former_routes'),
    route.projectId,
    route.host,
    route.path,
    allow,
    password,
    Number(route.isRemoved),
    Number(route.isOfServer),
  );
}
