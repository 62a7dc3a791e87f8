import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import { stockDaemon } from '../fixtures/daemon.js';
import { DaemonGroup, type DaemonGroupOptions } from '../harness/daemons/daemon-group.js';
import { ROOT } from '../harness/root.js';
import { clientSeesFailover, type FailoverKind, timeToOffline } from './cluster-failover.js';
import { joinAtOnce } from './cluster-joins.js';
import { fillWithInstances, listThrough, writeThrough } from './cluster-load.js';
import { manyMembers } from './cluster-many.js';
import { ClusterReport } from './cluster-report.js';
import { processorAtRest } from './rest.mjs';
import { upgradeUnderLoad } from './cluster-upgrade.js';

/**
 * Clusters of whole daemons, each member on a network of its own, ours and the stock one by the same client in the same run.
 * Needs root. Ours runs on the fake instance driver, which none of these requests reach but those that make instances.
 */
const SECTIONS = ['form', 'join', 'joins', 'writes', 'lists', 'failover', 'offline', 'rest', 'many', 'upgrade'] as const;
/** Join one after the other. */
const JOINS = 5;
/** Join at the same moment. */
const JOINERS = 10;
const CLIENTS = [1, 16];
const FAILOVERS: readonly FailoverKind[] = ['kill', 'stop', 'cut'];

/** Without the harness's preloaded clock, which makes a system call of every look at the time. */
const OURS = { path: join(ROOT, 'bin/incusd'), flags: ['--fake'], environment: {} };

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: SECTIONS.join(',') },
    seconds: { type: 'string', default: '5' },
    rounds: { type: 'string', default: '3' },
    members: { type: 'string', default: '20' },
    instances: { type: 'string', default: '5000' },
    'no-write': { type: 'boolean', default: false },
  },
});
const sections = flags.only.split(',');
const rounds = Number(flags.rounds);
const report = new ClusterReport();

for (const { name, program } of flavours()) {
  if (sections.includes('join'))
    await onCluster(name, { members: 1 + JOINS, spares: 0, program }, async (group) => report.joined(name, group.joinMs));
  // Stock refuses a join while a different one is in progress.
  if (sections.includes('joins') && program === OURS)
    await onCluster(name, { members: 1, spares: JOINERS, program }, async (group) => {
      report.joinedAtOnce(name, JOINERS, await joinAtOnce(group));
    });
  if (!sections.some((section) => !['many', 'join', 'joins', 'upgrade'].includes(section))) continue;
  await onCluster(name, { members: 3, spares: 0, program }, async (group) => {
    const has = (section: string): boolean => sections.includes(section);
    if (has('form')) report.formed(name, group.formMs);
    if (has('writes'))
      for (const through of ['leader', 'follower'] as const)
        for (const clients of CLIENTS)
          report.writes(name, through, clients, await writeThrough(group, through, clients, Number(flags.seconds)));
    if (has('lists'))
      for (const count of [100, 1000]) {
        const there = await fillWithInstances(group, count);
        report.lists(name, there, await listThrough(group, there));
      }
    if (has('failover'))
      for (const kind of FAILOVERS) report.failover(name, kind, await repeated(rounds, () => clientSeesFailover(group, kind)));
    if (has('rest')) report.atRest(name, await processorAtRest(group.members.map(({ daemon }) => daemon.pid)));
    if (has('offline')) report.offline(name, await repeated(3, () => timeToOffline(group)));
  });
}
if (sections.includes('many'))
  await onCluster('ours', { members: Number(flags.members), spares: 0, program: OURS }, async (group) => {
    report.many(await manyMembers(group, Number(flags.instances)));
  });
if (sections.includes('upgrade')) await upgradeUnderLoad().then((result) => report.upgraded(result), failed('upgrade'));
report.finish(!flags['no-write'] && SECTIONS.every((section) => sections.includes(section)));

/** The stock one where it is there. */
function flavours(): { readonly name: string; readonly program: NonNullable<DaemonGroupOptions['program']> }[] {
  const stock = stockDaemon();
  const libraries = process.env['INCUS_STOCK_LIBRARIES'] ?? '';
  const environment: Record<string, string> = libraries === '' ? {} : { LD_LIBRARY_PATH: libraries };
  if (stock === undefined || !existsSync(stock)) report.missing('there is no stock daemon here: INCUS_STOCK_DAEMON says where one is');
  const others = stock === undefined ? [] : [{ name: 'stock', program: { path: stock, flags: [], environment } }];
  return [{ name: 'ours', program: OURS }, ...others];
}

async function onCluster(name: string, options: DaemonGroupOptions, measure: (group: DaemonGroup) => Promise<void>): Promise<void> {
  let group: DaemonGroup | undefined;
  try {
    group = await DaemonGroup.start(options);
    await measure(group);
  } catch (error) {
    failed(name)(error);
  } finally {
    await group?.dispose();
  }
}

/** The other sections are still reported. */
function failed(name: string): (error: unknown) => void {
  return (error) => {
    report.missing(`${name}: ${messageOf(error)}`);
    process.exitCode = 1;
  };
}

/** What was given up once is not tried again. */
async function repeated(times: number, once: () => Promise<number>): Promise<number[]> {
  const values: number[] = [];
  while (values.length < times && values.at(-1) !== Number.POSITIVE_INFINITY) values.push(await once());
  return values;
}
