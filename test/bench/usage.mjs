/** `npm run bench:usage`: see usage.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/usage.ts');
