/**
 * `npm run bench:fleet`: clusters with every feature on, at several sizes. Needs root.
 *
 *   --only PART,PART   runs these parts. The table also has the last results of the others. `stock` runs only so, and has its own table
 *   --members COUNT    the size of the part `members`. Two cores hold about 38 daemons
 *   --keep DIRECTORY   leaves the fleets there, and uses those that it finds
 *   --hold             does not measure, but lets each fleet of instances or members run until Ctrl-C
 */
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import { TestEtcd } from '../fixtures/etcd.js';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { measureDeath } from './fleet/death.js';
import { Fleet } from './fleet/fleet.js';
import { keep, kept, type Part, type Results } from './fleet/kept-results.js';
import type { Programs } from './fleet/member.js';
import { type Figures, measureFleet, OPERATIONS, type OperationName } from './fleet/operations.js';
import { growPopulation, populate, populateJoiners, SMALLEST } from './fleet/population.js';
import { fakePrograms, realPrograms, stockPrograms } from './fleet/programs.js';
import { measureRealCluster } from './fleet/real-cluster.js';
import { report, stockReport } from './fleet/report.js';
import { conditionsWhenQuiet, writeResult } from './result-files.mjs';

const ALL_OPERATIONS = Object.keys(OPERATIONS) as OperationName[];

const PARTS: { readonly [Name in Part]: () => Promise<Results[Name]> } = {
  '100': () => standing('100', { instances: SMALLEST }),
  '5000': () => standing('5000', { instances: 5000 }),
  '50000': () => standing('50000', { instances: 50_000 }),
  members: () => standing('members', { instances: SMALLEST, members: Number(flags.members) }),
  etcd: async () => {
    // The packaged Node brings an `openssl`, which looks for its configuration where the packages would install it.
    process.env['OPENSSL_CONF'] ??= '/etc/ssl/openssl.cnf';
    const etcd = await TestEtcd.start();
    return standing('etcd', { instances: 5000, etcd }).finally(() => etcd.dispose());
  },
  released: () => standing('released', { instances: 5000, checkout: previousRelease(), operations: ['health'] }),
  'death-4': () => death(4),
  'death-500': () => death(500),
  'death-2000': () => death(2000),
  stock: async () => ({ ours: await real('ours', realPrograms()), stock: await real('stock', stockPrograms()) }),
};

const TABLE_PARTS = Object.keys(PARTS)
  .map(partNamed)
  .filter((part) => part !== 'stock');

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: TABLE_PARTS.join() },
    members: { type: 'string', default: '32' },
    keep: { type: 'string' },
    hold: { type: 'boolean', default: false },
    'no-write': { type: 'boolean', default: false },
  },
});
const parts = flags.only.split(',').filter(Boolean).map(partNamed);
const conditions = flags['no-write'] || flags.hold ? undefined : await conditionsWhenQuiet();
const scratch = mkdtempSync('/tmp/incus-ts-fleet-');
// The root user of a real container must reach its volume.
chmodSync(scratch, 0o711);
const interrupted = Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]).then(() => {
  parts.length = 0;
  throw new Error('Interrupted');
});

for (const part of parts) {
  console.log(`-- ${part}`);
  try {
    keep(part, await PARTS[part]());
  } catch (error) {
    console.error(`${part}: ${messageOf(error)}`);
    process.exitCode = 1;
  }
}
rmSync(scratch, { recursive: true });
const besideStock = parts.includes('stock') ? kept('stock') : undefined;
if (besideStock !== undefined) publish('fleet-stock', stockReport(besideStock, conditions ?? ''), true);
if (parts.length === 0 || parts.some((part) => part !== 'stock')) publish('fleet', report(conditions ?? ''), TABLE_PARTS.every(kept));
// An interrupted part may still wait for its daemons.
process.exit();

function publish(name: 'fleet' | 'fleet-stock', text: string, isComplete: boolean): void {
  console.log(text);
  if (conditions !== undefined && process.exitCode !== 1 && isComplete) writeResult(name, text);
}

function partNamed(name: string): Part {
  if (!Object.hasOwn(PARTS, name)) throw new Error(`Unknown part "${name}". Use one of ${Object.keys(PARTS).join(', ')}`);
  return name as Part;
}

interface Shape {
  readonly instances: number;
  readonly members?: number;
  readonly etcd?: TestEtcd;
  readonly checkout?: string;
  readonly operations?: readonly OperationName[];
}

function standing(name: string, { instances, members = 3, etcd, checkout, operations = ALL_OPERATIONS }: Shape): Promise<Figures> {
  // The log of a fleet on etcd ends with the run.
  const directory = join((etcd === undefined ? flags.keep : undefined) ?? scratch, name);
  return using(new Fleet(directory, fakePrograms(checkout)), async (fleet) => {
    const begunMs = performance.now();
    if (fleet.exists) await fleet.resume();
    else {
      await fleet.found(etcd);
      await fleet.growTo(3);
      await populate(fleet);
      await fleet.growTo(members);
      await populateJoiners(fleet);
    }
    await growPopulation(fleet, instances);
    console.log(`Ready after ${Math.round((performance.now() - begunMs) / 1000)} s: INCUS_DIR=${fleet.member(1).dir}`);
    return flags.hold ? interrupted : measureFleet(fleet, operations);
  });
}

function death(instances: number): Promise<Results['death-4']> {
  return ofThree('death', fakePrograms(), (fleet) => measureDeath(fleet, instances));
}

function real(name: string, programs: Programs): Promise<Results['stock']['ours']> {
  return ofThree(name, programs, (fleet) => measureRealCluster(fleet, 5000));
}

function ofThree<T>(name: string, programs: Programs, measure: (fleet: Fleet) => Promise<T>): Promise<T> {
  return using(new Fleet(join(scratch, name), programs), async (fleet) => {
    await fleet.found();
    await fleet.growTo(3);
    return measure(fleet);
  });
}

async function using<T>(fleet: Fleet, work: (fleet: Fleet) => Promise<T>): Promise<T> {
  try {
    return await Promise.race([work(fleet), interrupted]);
  } finally {
    await fleet.powerOff();
    if (fleet.directory.startsWith(scratch)) fleet.remove();
  }
}
