/** `npm run test:operator -- [--seed N] [--steps N] [--real]`: see docs/internals/operator.md. */
import { runBundled } from '../harness/bundled.mjs';

process.env['INCUS_TEST_LOCK_ORDER'] ??= '1';
process.env['INCUS_TEST_FULL_PASSES'] ??= '1';
await runBundled('test/operator/main.ts');
