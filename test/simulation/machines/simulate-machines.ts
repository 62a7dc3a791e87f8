import { Seeded } from '../seeded.js';
import { describe } from '../store/faults.js';
import { History } from '../store/history.js';
import { checkOutcome } from '../store/store-checks.js';
import { StoreClients } from '../store/store-clients.js';
import { tablesOf } from '../store/tables.js';
import type { StoreViolation } from '../store/violation.js';
import { Workload } from '../store/workload.js';
import { MachineCluster, RETRY_MS } from './machine-cluster.js';
import { MachineNemesis } from './machine-nemesis.js';
import { replaceNode } from './node-apis.js';
import { SimulatedTime } from './simulated-time.js';

export interface MachinesRunOptions {
  readonly seed: number;
  /** Things that clients do, all together. */
  readonly steps: number;
  readonly trace?: (line: string) => void;
}

export interface MachinesReport {
  readonly violation: StoreViolation | undefined;
  readonly machines: number;
  readonly acknowledged: number;
  readonly unknown: number;
  readonly failed: number;
  readonly reads: number;
  readonly revisions: number;
  readonly snapshots: { readonly taken: number; readonly installed: number };
  readonly trouble: readonly string[];
  readonly simulatedMs: number;
  readonly isPatchy: boolean;
}

/** Longer, and something hangs. */
const LIMIT_MS = 300_000;
const AFTERMATH_MS = 12_000;

/**
 * One run: clients and trouble at once, then peace, then the question whether everything that was promised was kept. Node's time,
 * chance and files are replaced for good: this needs a process of its own.
 */
export async function simulateMachines({ seed, steps, trace }: MachinesRunOptions): Promise<MachinesReport> {
  const random = new Seeded(seed);
  const time = new SimulatedTime();
  time.trace = trace;
  const history = new History();
  const cluster = new MachineCluster(time, random.fork(), history, random.pick([1, 3, 3, 3, 3, 5]));
  const nemesis = new MachineNemesis(cluster, random.fork());
  replaceNode({ time, random: random.fork(), diskOf: (process) => cluster.machines.find((one) => one.process === process)?.disk });
  let violation: StoreViolation | undefined;
  const run = story(cluster, nemesis, random, steps);
  try {
    await time.runUntil(run, LIMIT_MS);
    violation = checkOutcome({ history, ...(await run) });
  } catch (error) {
    violation = { property: 'run', detail: `${describe(error)} (${cluster.state()})` };
  }
  const { violation: unsafe } = cluster;
  if (unsafe !== undefined) violation = { property: 'raft', detail: unsafe.message };
  cluster.dispose();
  const ended = (ending: string): number => history.transactions.filter((one) => one.ending === ending).length;
  return {
    violation,
    machines: cluster.machines.length,
    acknowledged: ended('acknowledged'),
    unknown: ended('unknown'),
    failed: ended('failed'),
    reads: history.reads.length,
    revisions: history.subscriptions.reduce((most, { commits }) => Math.max(most, commits.at(-1)?.revision ?? 0), 0),
    snapshots: cluster.snapshots,
    trouble: nemesis.done,
    simulatedMs: time.nowMs,
    isPatchy: history.isPatchy,
  };
}

async function story(cluster: MachineCluster, nemesis: MachineNemesis, random: Seeded, steps: number) {
  await cluster.form();
  const [first] = cluster.machines;
  if (first?.life === undefined) throw new Error('a cluster has machines');
  const initial = tablesOf(first.database);
  const initialRevision = first.life.store.revision;
  const clients = new StoreClients(cluster, new Workload(random.fork()), random.fork());
  const trouble = nemesis.run();
  // It is awaited at the end, which is too late for Node.
  trouble.catch(() => undefined);
  const count = random.between(2, 6);
  await clients.run(count, Math.ceil(steps / count));
  await nemesis.stop();
  await trouble;
  // A log refuses writes until its next try finds that the disk has room again.
  await cluster.sleep(2 * RETRY_MS);
  if (cluster.lives.length !== cluster.members.length) throw new Error('somebody did not come back');
  return {
    initial,
    initialRevision,
    ...(await clients.comeToRest(AFTERMATH_MS)),
    finals: cluster.members.map(({ database }) => tablesOf(database)),
  };
}
