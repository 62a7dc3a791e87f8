/** `npm run bench:replication`: see replication.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/replication.ts');
