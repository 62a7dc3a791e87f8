import { parseArgs } from 'node:util';
import { parseSeed, runSeed } from '../../tools/test/seed.mjs';
import { Operator } from './operator.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    steps: { type: 'string', default: '1000' },
    kills: { type: 'string', default: '0' },
    real: { type: 'boolean', default: false },
    'no-shrink': { type: 'boolean', default: false },
  },
});
const [steps, kills] = [Number(values.steps), Number(values.kills)];
if (!Number.isInteger(steps) || steps < 1) throw new Error(`Invalid --steps "${values.steps}": use a positive number`);
if (!(kills >= 0 && kills <= 1)) throw new Error(`Invalid --kills "${values.kills}": use a share from 0 to 1`);
if (kills > 0 && !values.real) throw new Error('--kills needs --real, because fake instances end with their daemon');

const interrupt = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort());
const seed = values.seed === undefined ? runSeed() : parseSeed(values.seed);
const options = { seed, steps, kills, isReal: values.real, shrinks: !values['no-shrink'] };
const { succeeded, findings } = await new Operator({
  ...options,
  signal: interrupt.signal,
  onFinding: (report) => console.log(`${report}\n`),
}).run();
console.log(`Seed ${seed}: ${steps} steps, ${succeeded} of them succeeded; ${findings.length} findings`);
process.exitCode = findings.length === 0 ? 0 : 1;
