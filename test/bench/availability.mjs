/** `npm run bench:availability`: see availability.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/availability.ts');
