/** `npm run bench:buckets`: see buckets.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/buckets.ts');
