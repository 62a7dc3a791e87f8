/** `npm run bench:memory`: see memory.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/memory.ts');
