import type { WebSocket } from 'ws';
import type { UpgradeRoute } from '../../../core/http/upgrades.js';
import { INTERNAL_SOCKETS, type SocketName } from '../../../core/member/internal-calls.js';
import type { LiveConnections } from '../live/live-connections.js';

/** A websocket on which a different member sends something. Only cluster members are admitted. */
export function receptionRoute(name: SocketName, reception: { receive(socket: WebSocket): Promise<void> }): UpgradeRoute {
  return {
    path: new RegExp(`^${INTERNAL_SOCKETS[name]}$`),
    handle: async ({ accept }) => {
      const socket = await accept();
      socket.pause();
      await reception.receive(socket);
    },
  };
}

/** The memory and disk connections of a live migration. */
export function liveMovesRoute(connections: LiveConnections): UpgradeRoute {
  return {
    path: new RegExp(`^${INTERNAL_SOCKETS.liveMoves}$`),
    handle: async ({ accept, query }) => {
      const [token, name] = [query.get('move') ?? '', query.get('name') ?? ''];
      connections.check(token);
      const socket = await accept();
      socket.pause();
      connections.take(token, name, socket);
    },
  };
}
