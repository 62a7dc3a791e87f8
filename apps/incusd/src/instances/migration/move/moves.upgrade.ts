import type { UpgradeRoute } from '../../../http/upgrades.js';
import { INTERNAL_SOCKETS } from '../../../member/internal-calls.js';
import type { LiveConnections } from '../live/live-connections.js';
import type { MoveReception } from './move-reception.service.js';

/** Where other members bring their instances. Nobody else gets this far. */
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

/** Where the memory and the disks of instances arrive that move while they run. */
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
