/** `npm run bench:slow-syncs`: see slow-syncs.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/slow-syncs.ts');
