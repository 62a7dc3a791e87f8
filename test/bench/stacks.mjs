/** `npm run bench:stacks`: see stacks.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/stacks.ts');
