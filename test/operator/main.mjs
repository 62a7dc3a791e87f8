/** `npm run test:operator -- [--seed N] [--steps N] [--real]`: see docs/internals/operator.md. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/operator/main.ts');
