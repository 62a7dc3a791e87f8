/** `npm run bench:imports`: see imports.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/imports.ts');
