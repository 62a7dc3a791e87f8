import { rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { type LogEntry, type LogIndex, memberId, type Membership, type SnapshotMeta } from '@incus/cluster/raft/types.js';
import { MemberDisk, type Recovered } from '@incus/cluster/runtime/log/member-disk.js';
import { digestOf } from '@incus/cluster/runtime/snapshots/snapshot-folder.js';
import { makeMemoryFolder } from '../../fixtures/memory-folder.js';
import { MachineDisk } from '../machines/machine-disk.js';
import { replaceNode } from '../machines/node-apis.js';
import { Process } from '../machines/process.js';
import { closeAll } from '../machines/simulated-file.js';
import { SimulatedTime } from '../machines/simulated-time.js';
import { describe } from '../replica.js';
import { Seeded } from '../seeded.js';

const self = memberId('m1');
const membership: Membership = { voters: [self], learners: [] };
const LIMIT_MS = 600_000;

export interface DiskReport {
  readonly violation: string | undefined;
  readonly entries: number;
  readonly cuts: number;
  readonly installed: number;
}

/** What the disk was told, and what it said to have. */
interface Known {
  /** Everything up to here is on disk, in the log or in a snapshot. */
  acknowledged: LogIndex;
  /** The last thing it may have. */
  begun: LogIndex;
  /** The state machine's; never ahead of what is acknowledged. */
  recorded: LogIndex;
  term: number;
  installed: number;
}

/** One run: a member's disk, written to as by the driver, and without power again and again. */
export async function simulateDisk(seed: number, cuts: number): Promise<DiskReport> {
  const random = new Seeded(seed);
  const time = new SimulatedTime();
  const folder = makeMemoryFolder('incus-ts-sim-disk-');
  const disk = new MachineDisk(join(folder, 'm1'), time, random.fork());
  replaceNode({ time, random: random.fork(), diskOf: () => disk });
  const known: Known = { acknowledged: 0, begun: 0, recorded: 0, term: 0, installed: 0 };
  let violation: string | undefined;
  try {
    await time.runUntil(story(disk, time, random, known, cuts), LIMIT_MS);
  } catch (error) {
    violation = error instanceof Error ? `${error.message} (${JSON.stringify(known)})` : String(error);
  }
  rmSync(folder, { recursive: true });
  return { violation, entries: known.begun, cuts, installed: known.installed };
}

async function story(disk: MachineDisk, time: SimulatedTime, random: Seeded, known: Known, cuts: number): Promise<void> {
  const folder = join(disk.folder, 'raft');
  for (let life = 0; life <= cuts; life++) {
    const process = new Process(1);
    disk.latencyMs = random.pick([0.2, 2, 10]);
    const work = new Promise<void>((_, reject) => {
      time.plan(0, process, () => void new DiskWork(folder, random.fork(), known).run(life === 0).catch(reject));
    });
    // It works until there is no power.
    await Promise.race([work, time.sleep(random.between(5, 150) * disk.latencyMs)]);
    process.end();
    closeAll(process);
    disk.cutPower();
  }
}

/** From one start to the next. */
class DiskWork {
  constructor(
    private readonly folder: string,
    private readonly random: Seeded,
    private readonly known: Known,
  ) {}

  async run(isFirst: boolean): Promise<never> {
    const { known, folder, random } = this;
    if (isFirst || !(await MemberDisk.exists(folder))) await MemberDisk.create(folder, { cluster: 'c1', member: self, membership });
    const options = { segmentBytes: 4096, reserveBytes: 1024, retryMs: 20 };
    const recovered = await MemberDisk.open(folder, known.recorded, options);
    await this.check(recovered);
    const { disk } = recovered;
    // Nothing of a term is written before the term.
    if (known.term === 0) await disk.log.persist({ hardState: { term: 1, votedFor: self, commit: 0 }, append: [] });
    known.term = Math.max(1, known.term);
    for (;;) {
      const dice = random.next();
      if (dice < 0.8) await this.append(disk);
      else if (dice < 0.92) await this.shorten(disk);
      else await this.install(disk);
    }
  }

  /** Everything that was acknowledged is there, and nothing that was never begun. */
  private async check({ disk: { log }, replica, state }: Recovered): Promise<void> {
    const { known } = this;
    const applied = replica.kind === 'install' ? replica.snapshot.index : known.recorded;
    if (replica.kind === 'reset') throw new Error('the state machine is taken to be ahead of the log');
    if (log.last.index < known.acknowledged || log.last.index > known.begun) throw new Error(`the log ends at ${log.last.index}`);
    if (applied < log.base.index) throw new Error(`between ${applied} and ${log.base.index} something is missing`);
    if (state.hardState.term < known.term) throw new Error(`the term is ${state.hardState.term}`);
    for (let next = log.base.index + 1; next <= log.last.index;) {
      const some = await log.read(next, 10_000);
      if (some.length === 0) throw new Error(`entry ${next} cannot be read`);
      for (const found of some)
        if (describe(found) !== describe(entry(next++))) throw new Error(`what should be entry ${next - 1} is ${describe(found)}`);
    }
    Object.assign(known, { acknowledged: log.last.index, begun: log.last.index, recorded: applied });
  }

  private async append({ log }: MemberDisk): Promise<void> {
    const { known, random } = this;
    const first = known.begun + 1;
    known.begun += random.between(1, 4);
    const append = Array.from({ length: known.begun - first + 1 }, (_, at) => entry(first + at));
    const term = random.chance(0.1) ? known.term + 1 : known.term;
    await log.persist({ hardState: term > known.term ? { term, votedFor: self, commit: known.acknowledged } : undefined, append });
    Object.assign(known, { acknowledged: known.begun, term });
    if (random.chance(0.5)) known.recorded = known.begun;
  }

  /** A snapshot of its own; the log before it goes while more is written. */
  private async shorten(disk: MemberDisk): Promise<void> {
    const { known } = this;
    if (known.recorded <= disk.log.base.index || known.recorded <= (disk.snapshots.newest()?.index ?? 0)) return;
    const path = await disk.snapshots.pathToWrite();
    await write(path, known.recorded);
    const snapshot = await disk.adopt(path, known.recorded);
    if (snapshot === undefined) throw new Error('a newer snapshot came from nowhere');
    const shortened = disk.log.compact({ index: snapshot.index, term: snapshot.term }, membership);
    for (let more = this.random.below(12); more > 0; more--) await this.append(disk);
    await shortened;
  }

  /** A leader's snapshot of what this member never had. */
  private async install(disk: MemberDisk): Promise<void> {
    const { known, random } = this;
    const index = known.begun + random.between(5, 50);
    const path = `${this.folder}.sent`;
    await write(path, index);
    const snapshot: SnapshotMeta = { index, term: 1, membership, ...(await digestOf(path)) };
    const data = content(index);
    for (let offset = 0; offset < data.length; offset += 700)
      await disk.snapshots.stage({ snapshot, offset, data: data.subarray(offset, offset + 700) });
    known.begun = index;
    if ((await disk.install(snapshot)) === undefined) throw new Error('what was sent did not arrive');
    Object.assign(known, { acknowledged: index, recorded: index, installed: known.installed + 1 });
  }
}

const entry = (index: LogIndex): LogEntry => ({
  index,
  term: 1,
  payload: { kind: 'command', command: new TextEncoder().encode(`${index} `.repeat(1 + ((index * 37) % 400))) },
});

const content = (index: LogIndex): Uint8Array => new TextEncoder().encode(`the state at ${index} `.repeat(100));

async function write(path: string, index: LogIndex): Promise<void> {
  const file = await open(path, 'w');
  await file.writeFile(content(index));
  await file.sync();
  await file.close();
}
