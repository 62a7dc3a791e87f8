import type { View } from '../../store/store.js';

export const SOCKET_ID_KEY = 'volatile.vsock_id';

/** Addresses that the virtual machines of a member have for connections with their host (vsock). */
export const socketIdsOf = (view: View, nodeId: number): ReadonlySet<number> =>
  new Set(
    view
      .all<{ value: string }>(
        `SELECT c.value FROM instances_config c JOIN instances i ON i.id = c.instance_id WHERE c.key = '${SOCKET_ID_KEY}' AND i.node_id = ?`,
        nodeId,
      )
      .map(({ value }) => Number(value)),
  );
