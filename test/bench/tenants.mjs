/** `npm run bench:tenants`: see tenants.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/tenants.ts');
