/** `npm run bench:console [-- --no-write]`: see console.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/console.ts');
