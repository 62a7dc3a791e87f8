import { invalid } from '@incus/base/fault.js';
import type { UpgradeRoute } from '../http/upgrades.js';
import type { OperationsService } from './operations.service.js';

/** `GET /1.0/operations/{id}/websocket?secret=…`: the secret is what lets the caller in. */
export function operationWebsocketRoute(operations: OperationsService): UpgradeRoute {
  return {
    path: /^\/1\.0\/operations\/([^/]+)\/websocket$/,
    anonymous: true,
    handle: async ({ caller, params, query, accept }) => {
      const secret = query.get('secret') ?? '';
      const id = params[0] ?? '';
      if (secret === '' && !operations.has(id)) throw invalid('Missing websocket secret');
      await operations.get(id).connect(caller, secret, accept);
    },
  };
}
