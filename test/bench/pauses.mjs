/** `npm run bench:pauses`: see pauses.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/pauses.ts');
