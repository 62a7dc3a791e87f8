import type { Duplex } from 'node:stream';
import { isTrue } from '@incus/api/values/go-text.js';
import { clock } from '../../core/clock.js';
import { relay } from '../../core/http/relay.js';
import type { Upgrade, UpgradeRoute } from '../../core/http/upgrades.js';
import type { NbdService } from './nbd.service.js';

/** In NBD the server speaks first, and stock clients drop bytes that arrive together with the HTTP answer. Incus waits as long. */
const GREETING_DELAY_MS = 250;

const route = (path: RegExp, connect: (upgrade: Upgrade) => Promise<Duplex>): UpgradeRoute => ({
  path,
  async handle(upgrade) {
    upgrade.checkRaw('nbd');
    const server = await connect(upgrade);
    try {
      const client = upgrade.acceptRaw('nbd');
      await clock.sleep(GREETING_DELAY_MS);
      await relay(client, server);
    } finally {
      server.destroy();
    }
  },
});

/** Requests with `Upgrade: nbd`. */
export const nbdRoutes = (nbd: NbdService): readonly UpgradeRoute[] => [
  route(/^\/1\.0\/instances\/([^/]+)\/nbd$/, ({ caller, params: [name = ''], query }) =>
    nbd.connectInstance(caller, name, isTrue(query.get('reuse'))),
  ),
  route(
    /^\/1\.0\/storage-pools\/([^/]+)\/volumes\/([^/]+)\/([^/]+)\/nbd$/,
    ({ caller, params: [pool = '', type = '', name = ''], query }) =>
      nbd.connectVolume(caller, { pool, type, name }, isTrue(query.get('writable'))),
  ),
];
