/** Volumes of files that guests write to. Only their pool can limit them, whereas a block volume has an end of its own. */
import type { View } from '../../store/store.js';
import { CONTENT_TYPES, TYPES } from './storage-volume-rows.js';

export interface GuestTree {
  readonly project: string;
  readonly pool: string;
  readonly type: 'container' | 'custom';
  readonly name: string;
}

const CONTAINER = TYPES.indexOf('container');

const SELECT = `SELECT pr.name AS project, sp.name AS pool, IIF(v.type = ${CONTAINER}, 'container', 'custom') AS type, v.name, min(v.id)
  FROM storage_volumes v JOIN storage_pools sp ON sp.id = v.storage_pool_id JOIN projects pr ON pr.id = v.project_id
  WHERE v.type IN (${CONTAINER}, ${TYPES.indexOf('custom')}) AND v.content_type = ${CONTENT_TYPES.indexOf('filesystem')}`;

export const guestTreeById = (view: View, id: number): GuestTree | undefined =>
  view.get<GuestTree>(`${SELECT} AND v.id = ? GROUP BY sp.id`, id);

/** The oldest one in each pool. */
export const guestTreesOf = (view: View, projectId: number): GuestTree[] =>
  view.all<GuestTree>(`${SELECT} AND pr.id = ? GROUP BY sp.id ORDER BY sp.id`, projectId);

/** By the name of the pool. */
export const poolDrivers = (view: View): Map<string, string> =>
  new Map(
    view.all<{ name: string; driver: string }>('SELECT name, driver FROM storage_pools ORDER BY id').map((row) => [row.name, row.driver]),
  );
