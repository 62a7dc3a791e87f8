import { streamedOutputWritten } from './output/stdio.js';
import { report, run } from './program/run.js';

run(process.argv.slice(2))
  .finally(streamedOutputWritten)
  .then(
    (code) => process.exit(code),
    (error: unknown) => process.exit(report(error)),
  );
