/** `npm run bench:mesh`: see mesh.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/mesh.ts');
