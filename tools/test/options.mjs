/** The command line of tools/test.mjs. */
import { parseArgs } from 'node:util';
import { changedFiles, isClone } from './files.mjs';
import { parseSeed } from './seed.mjs';
import { includes, isNamed } from './select.mjs';
import { SUITES } from './suites.mjs';

export const HELP = `Usage: npm test -- [OPTIONS]
       npm run test:all -- [OPTIONS]

  --fast            Run the static checks, and the unit tests of the features with uncommitted changes (npm run check)
  --ci              Add the suites of .ci/run to the results of the last npm test
  --all             Run every suite, and resume the last such run unless it passed (npm run test:all)
  --whole           Run all cases of the matrices and simulations, of which npm test and --fast take a sample
  --beyond-ci       With --all, leave out the suites of .ci/run
  --restart         Do not resume

  --only SUITE,...  Run only these suites. Add "build" to build first
  --match TEXT      Run only the test files whose path contains TEXT
  --changed         Run only the suites whose sources differ from the upstream branch, or without one from HEAD
  --since COMMIT    The same, for the changes since COMMIT
  --shard I/N       Run part I of N
  --list            Print the chosen suites instead of running them

  --seed NUMBER     Use this seed, as INCUS_TEST_SEED does
  --yes             Install packages without asking
  --record          Update tools/test/durations.json, which orders the files in a fresh clone and balances shards
  --help            Print this text`;

/** @param {string[]} args */
export function readOptions(args) {
  const [flag, text] = /** @type {const} */ ([{ type: 'boolean', default: false }, { type: 'string' }]);
  const { values } = parseArgs({
    args,
    options: {
      ...{ fast: flag, ci: flag, all: flag, whole: flag, restart: flag, changed: flag, list: flag, yes: flag, record: flag },
      'beyond-ci': flag,
      ...{ only: text, match: text, since: text, shard: text, seed: text },
      help: { ...flag, short: 'h' },
    },
  });
  const { fast, ci, all, since } = values;
  if ([fast, ci, all].filter(Boolean).length > 1) throw new Error('Use only one of --fast, --ci and --all');
  if (values['beyond-ci'] && !all) throw new Error('--beyond-ci needs --all');
  const only = values.only?.split(',');
  const unknown = only?.find((name) => !SUITES.some((suite) => isNamed(suite, name)));
  if (unknown !== undefined) throw new Error(`Unknown suite "${unknown}". --all --list prints the suites`);
  const seed = values.seed ?? (process.env['INCUS_TEST_SEED'] || undefined);
  /** @type {import('./suites.mjs').Tier} */
  const tier = fast ? 'check' : ci ? 'ci' : all ? 'all' : 'test';
  const uncommitted = () => (isClone() ? changedFiles('HEAD') : []);
  return {
    ...values,
    tier,
    isSampled: !includes(tier, 'ci') && !values.whole,
    only,
    isBeyondCi: values['beyond-ci'],
    changed: values.changed || since !== undefined ? changedFiles(since) : fast && only === undefined ? uncommitted() : undefined,
    shard: values.shard === undefined ? undefined : parseShard(values.shard),
    seed: seed === undefined ? undefined : parseSeed(seed),
  };
}

/** @param {string} text */
function parseShard(text) {
  const [, index = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (index < 1 || index > count) throw new Error(`Invalid shard "${text}": use I/N with I from 1 to N, such as 2/4`);
  return { index, count };
}
