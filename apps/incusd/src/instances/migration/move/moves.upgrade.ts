import type { UpgradeRoute } from '../../../core/http/upgrades.js';
import { INTERNAL_SOCKETS } from '../../../core/member/internal-calls.js';
import type { LiveConnections } from '../live/live-connections.js';
import type { MoveReception } from './move-reception.service.js';

/** The control connection of a move. Only cluster members are admitted. */
export function movesRoute(reception: MoveReception): UpgradeRoute {
  return {
    path: new RegExp(`^${INTERNAL_SOCKETS.moves}$`),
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
