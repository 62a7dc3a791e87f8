/** `npm test`: runs the stages of tools/test/stages.mjs side by side, and ends with the line `N passed, N failed`. */
import { parseArgs } from 'node:util';
import { runInLanes } from './test/lanes.mjs';
import { saveDurations } from './test/durations.mjs';
import { isDebianRoot } from './test/place.mjs';
import { TestRun } from './test/run.mjs';
import { selectStages, STAGES } from './test/stages.mjs';

const names = STAGES.filter(({ isPreparation }) => !isPreparation).map(({ name }) => name);
const HELP = `Usage: npm test -- [OPTIONS]

  --only STAGE,...  Run only these stages: ${names.join(', ')}
  --match TEXT      Run only the test files whose path contains TEXT
  --fast            Run the static checks, and the unit tests of uncommitted changes (npm run check)
  --record          Update tools/test/durations.json, by which a fresh clone starts its longest test files first
  --help            Print this text`;

const { only, match = '', fast = false, record = false } = readOptions();
const run = new TestRun({ match, fast });
await runInLanes(
  selectStages({ only, fast, isRoot: isDebianRoot }).flatMap((stage) => run.jobsOf(stage)),
  run.stageEnded,
);
await run.repeatFailedFiles();
saveDurations(run.durations, { record });
console.log(run.summary());
process.exit(run.failed === 0 ? 0 : 1);

function readOptions() {
  try {
    const flag = /** @type {const} */ ({ type: 'boolean' });
    const { values } = parseArgs({
      options: { only: { type: 'string' }, match: { type: 'string' }, fast: flag, record: flag, help: { ...flag, short: 'h' } },
    });
    if (values.help) {
      console.log(HELP);
      process.exit(0);
    }
    const only = values.only?.split(',');
    const unknown = only?.find((name) => !names.includes(name));
    if (unknown !== undefined) throw new Error(`Unknown stage "${unknown}"`);
    return { ...values, only };
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n\n${HELP}`);
    process.exit(2);
  }
}
