/** `npm run bench:ceph`: see ceph.ts. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/bench/ceph.ts');
