/** `npm run test:operator -- [--seed N] [--steps N] [--real [--kills SHARE]] [--no-shrink]`: see docs/internals/operator.md. */
import { runBundled } from '../harness/bundled.mjs';

await runBundled('test/operator/main.ts');
