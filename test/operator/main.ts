import { existsSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { parseSeed, runSeed } from '../../tools/test/seed.mjs';
import { Operator } from './operator.js';
import { linesOf, type Outage, OUTAGE_KINDS } from './script.js';
import { STEP_KINDS } from './steps/all.js';
import { whyNoStalls } from './disks.js';
import { RESTIC } from './cluster.js';
import { isCut } from './cuts.js';
import { canMakeHosts } from '../fixtures/hosts.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    steps: { type: 'string', default: '1000' },
    pairs: { type: 'string', default: '0.1' },
    kills: { type: 'string', default: '0.01' },
    silences: { type: 'string', default: '0.01' },
    'clock-jumps': { type: 'string', default: '0.003' },
    stalls: { type: 'string', default: '0.02' },
    'long-stalls': { type: 'string', default: '0.2' },
    outages: { type: 'string', default: '0.2' },
    outage: { type: 'string', multiple: true, default: [] },
    tenants: { type: 'string', default: '0.1' },
    stacks: { type: 'string', default: '0.15' },
    protected: { type: 'string', default: '0.1' },
    saved: { type: 'string', default: '0' },
    singles: { type: 'string', default: '0.25' },
    upgrades: { type: 'string', default: '0' },
    round: { type: 'string' },
    shrink: { type: 'string', default: '300' },
    without: { type: 'string', multiple: true, default: [] },
    only: { type: 'string', multiple: true, default: [] },
    real: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
  },
});

function numberOf(
  name:
    | 'steps'
    | 'pairs'
    | 'kills'
    | 'silences'
    | 'clock-jumps'
    | 'stalls'
    | 'long-stalls'
    | 'outages'
    | 'tenants'
    | 'stacks'
    | 'protected'
    | 'saved'
    | 'singles'
    | 'upgrades'
    | 'round'
    | 'shrink',
  max: number,
): number {
  const value = Number(values[name]);
  if (!(value >= 0 && value <= max)) throw new Error(`Invalid --${name} "${values[name]}": use a number from 0 to ${max}`);
  return value;
}

const unknown = [...values.without, ...values.only].find((kind) => !(kind in STEP_KINDS));
if (unknown !== undefined) throw new Error(`Unknown kind of step "${unknown}": use one of ${Object.keys(STEP_KINDS).join(', ')}`);
const isChosen = (kind: string): boolean => !values.without.includes(kind) && (values.only.length === 0 || values.only.includes(kind));

if (numberOf('saved', 1) > 0 && !values.real) throw new Error('--saved needs --real: the fake drivers save no memory');

const stalls = numberOf('stalls', 1);
const obstacle = stalls > 0 ? await whyNoStalls() : undefined;
if (obstacle !== undefined) console.log(`Stalls are skipped: ${obstacle}`);

if (!existsSync(RESTIC)) console.log('Backups, stacks and tenants are skipped: run "node tools/restic.mjs" first');

function outageKinds(): Outage['kind'][] {
  const invalid = values.outage.find((name) => !OUTAGE_KINDS.some((kind) => kind === name));
  if (invalid !== undefined) throw new Error(`Unknown kind of outage "${invalid}": use one of ${OUTAGE_KINDS.join(', ')}`);
  if (numberOf('outages', 1) === 0) return [];
  if (values.outage.length > 0) return OUTAGE_KINDS.filter((kind) => values.outage.includes(kind));
  if (canMakeHosts()) return [...OUTAGE_KINDS];
  console.log('Cuts of links are skipped: they need root and a network namespace of their own');
  return OUTAGE_KINDS.filter((kind) => !isCut(kind));
}

const interrupt = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interrupt.abort());
const seed = values.seed === undefined ? runSeed() : parseSeed(values.seed);
const { steps, succeeded, findings } = await new Operator({
  seed,
  steps: numberOf('steps', 1e9),
  pairs: numberOf('pairs', 1),
  kills: numberOf('kills', 1),
  silences: numberOf('silences', 1),
  clockJumps: numberOf('clock-jumps', 1),
  stalls: obstacle === undefined ? stalls : 0,
  longStalls: numberOf('long-stalls', 1),
  outages: numberOf('outages', 1),
  outageKinds: outageKinds(),
  tenants: numberOf('tenants', 1),
  stacks: numberOf('stacks', 1),
  protected: numberOf('protected', 1),
  saved: numberOf('saved', 1),
  singles: numberOf('singles', 1),
  upgrades: numberOf('upgrades', 1),
  roundSteps: values.round === undefined ? undefined : Math.max(1, numberOf('round', 1e9)),
  without: Object.keys(STEP_KINDS).filter((kind) => !isChosen(kind)),
  isReal: values.real,
  shrinkMs: 1000 * numberOf('shrink', 1e6),
  signal: interrupt.signal,
  onFinding: (report) => console.log(`${report}\n`),
  ...(values.verbose && {
    onAction: (action) => console.log(linesOf(action).join('\n')),
    onProtectedStep: (kind, ms) => console.log(`${kind}: passed in ${Math.round(ms)} ms`),
  }),
}).run();
const untried = Object.keys(STEP_KINDS).filter((kind) => isChosen(kind) && !succeeded.includes(kind));
if (untried.length > 0 && succeeded.some((kind) => kind in STEP_KINDS)) console.log(`Without a success: ${untried.join(', ')}`);
console.log(
  `Seed ${seed}: ${steps} steps in ${Math.round(process.uptime())} s; ${succeeded.length} commands succeeded; ${succeeded.filter((kind) => kind === 'heal').length} instances and volumes healed; ${findings.length} findings`,
);
process.exitCode = findings.length === 0 ? 0 : 1;
