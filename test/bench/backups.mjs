/** `npm run bench:backups`: see backups.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/backups.ts');
