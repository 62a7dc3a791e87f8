/** `npm run bench:stalls`: see stalls.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/stalls.ts');
