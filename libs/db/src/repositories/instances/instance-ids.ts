import type { View } from '../../store/store.js';

/** For reading the instances in slices, in the order of lists: by project and name. @param nodeId Undefined: of all members. */
export const idsByName = (view: View, nodeId?: number): number[] =>
  view
    .all<{ id: number }>(
      `SELECT i.id FROM instances i JOIN projects pr ON pr.id = i.project_id ${nodeId === undefined ? '' : 'WHERE i.node_id = ?'}
       ORDER BY pr.name, i.name`,
      ...(nodeId === undefined ? [] : [nodeId]),
    )
    .map(({ id }) => id);
