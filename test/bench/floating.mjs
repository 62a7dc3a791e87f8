/** `npm run bench:floating`: see floating.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/floating.ts');
