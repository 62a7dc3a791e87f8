/** `npm run bench:real-host`: see real-host.ts. */
import { stockClient70, stockDaemon70 } from '../../tools/debian.mjs';
import { cache } from '../../tools/test/place.mjs';
import { runBundled } from '../harness/bundled.mjs';

process.env.INCUS_STOCK_CLIENT_70 = stockClient70(cache) ?? '';
process.env.INCUS_STOCK_DAEMON_70 = stockDaemon70(cache) ?? '';
await runBundled('test/bench/real-host.ts');
