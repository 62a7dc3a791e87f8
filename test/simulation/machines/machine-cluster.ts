import { createHash } from 'node:crypto';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import type { LogIndex, LogMembershipChange, LogPeer, LogSink } from '@incus/cluster/ports/replicated-log.js';
import { isFromLeader, type RaftMessage } from '@incus/cluster/raft/messages.js';
import type { RaftTuning } from '@incus/cluster/runtime/options.js';
import { STORE_RULES, type StoreRules } from '@incus/db/store/rules.js';
import { makeMemoryFolder } from '../../fixtures/memory-folder.js';
import { Checkers, Violation } from '../checkers.js';
import type { Seeded } from '../seeded.js';
import { SimNetwork } from '../sim-network.js';
import { describe } from '../store/faults.js';
import type { History } from '../store/history.js';
import type { ClientWorld } from '../store/store-clients.js';
import type { Life } from '../store/store-member.js';
import { Watchers } from '../store/watchers.js';
import { Machine } from './machine.js';
import { ProcessEnded } from './process.js';
import type { SimulatedTime } from './simulated-time.js';
import type { Packet } from './simulated-transport.js';

/** How often a log with a full disk looks for room. */
export const RETRY_MS = 50;
/** Small enough that everything a log ever does happens within a few hundred commands. */
const TIGHT: Partial<RaftTuning> = {
  reserveBytes: 16 << 10,
  retryMs: RETRY_MS,
  memoryBytesMax: 8000,
  applyBytesMax: 8000,
  snapshotChunkBytes: 200_000,
  replayBytesMax: 5000,
};
const PAUSE_MS = 100;

/** Servers on one clock, each with the production store on the production log. */
export class MachineCluster implements ClientWorld {
  readonly folder = makeMemoryFolder('incus-ts-machines-');
  readonly machines: Machine[] = [];
  readonly network: SimNetwork<Packet>;
  readonly watchers: Watchers;
  readonly checkers = new Checkers();
  /** Its disk failed on purpose: it may end. */
  readonly excused = new Set<Machine>();
  /** What a service manager does about a machine whose program ended. */
  bringBack = (machine: Machine): void => void this.keepStarting(machine);
  /** Told whenever a client has its answer. */
  answered: (() => void) | undefined;
  readonly snapshots = { taken: 0, installed: 0 };
  /** What a safety property has to say about the run. */
  violation: Violation | undefined;
  private starts = 0;
  private readonly dismissed = new Set<Machine>();
  private readonly starting = new Map<Machine, Promise<void>>();
  private readonly commands = new Map<LogIndex, string>();
  private readonly tuning: Partial<RaftTuning>;
  private readonly rules: StoreRules;

  constructor(
    readonly time: SimulatedTime,
    readonly random: Seeded,
    readonly history: History,
    private readonly size: number,
  ) {
    this.watchers = new Watchers(history);
    this.tuning = {
      ...TIGHT,
      segmentBytes: random.pick([4 << 10, 16 << 10]),
      snapshotEveryBytes: random.pick([10_000, 30_000, 1_000_000]),
      retainBytes: random.pick([0, 10_000]),
      messageBytesMax: random.pick([1, 4000]),
    };
    this.rules = { ...STORE_RULES, historyRevisions: random.pick([8192, 8192, 100]) };
    const schedule = { after: (ms: number, run: () => void) => void time.plan(ms, undefined, run) };
    this.network = new SimNetwork(schedule, random.fork(), (packet) => this.deliver(packet));
  }

  get lives(): readonly Life[] {
    return this.members.flatMap(({ life }) => (life === undefined ? [] : [life]));
  }

  sleep(ms: number): Promise<void> {
    return this.time.sleep(ms);
  }

  /** Those that belong to it. */
  get members(): readonly Machine[] {
    return this.machines.filter((machine) => !this.dismissed.has(machine));
  }

  /** One after the other, as servers are added. */
  async form(): Promise<void> {
    await this.keepStarting(this.add(), 'bootstrap');
    while (this.machines.length < this.size) await this.join();
  }

  async join(): Promise<void> {
    const machine = this.add();
    const started = this.keepStarting(machine, 'join');
    // Awaited below, which is too late for Node.
    started.catch(() => undefined);
    for (const kind of ['add-learner', 'promote'] as const) await this.change({ kind, member: machine.id });
    await started;
  }

  /** It is removed, and never comes back. */
  async dismiss(machine: Machine): Promise<void> {
    await this.change({ kind: 'remove', member: machine.id });
    this.dismissed.add(machine);
    machine.kill();
    this.tellPeers();
  }

  /** As a service manager does it: one process at a time. */
  keepStarting(machine: Machine, membership: 'bootstrap' | 'join' = 'join'): Promise<void> {
    const starting = this.starting.get(machine) ?? this.startNow(machine, membership).finally(() => this.starting.delete(machine));
    this.starting.set(machine, starting);
    return starting;
  }

  private async startNow(machine: Machine, membership: 'bootstrap' | 'join'): Promise<void> {
    while (machine.life === undefined && !this.dismissed.has(machine)) {
      try {
        await machine.start(membership);
        if (!machine.disk.isBroken) this.excused.delete(machine);
        // Whoever came while it was starting is not in its address book.
        this.tellPeers();
      } catch (error) {
        this.time.tell(machine.id, `does not start: ${describe(error)}`);
        machine.kill();
        if (!this.isPassing(error, machine)) throw error;
        await this.sleep(PAUSE_MS);
      }
    }
  }

  private isPassing(error: unknown, machine: Machine): boolean {
    if (error instanceof ProcessEnded) return true;
    return error instanceof Fault && (error.kind === 'unavailable' || (this.excused.has(machine) && error.detail['reason'] !== 'damaged'));
  }

  leader(): Machine | undefined {
    return this.machines.find(({ log }) => log?.status().role === 'leader');
  }

  dispose(): void {
    for (const machine of this.machines) machine.kill();
    rmSync(this.folder, { recursive: true });
  }

  private add(): Machine {
    const { time } = this;
    const id = `m${this.machines.length + 1}`;
    const machine: Machine = new Machine(id, join(this.folder, id), {
      time,
      random: this.random.fork(),
      network: {
        nextStart: () => ++this.starts,
        post: (packet) => this.network.send(packet),
        says: (message) => this.guarded(() => this.check(message)),
      },
      rules: this.rules,
      tuning: this.tuning,
      cluster: 'c1',
      isAlone: this.size === 1,
      peers: () => this.peers(),
      watched: (of, sink) => this.watched(of, sink),
      answered: () => this.answered?.(),
      born: (life) => this.watchers.follow(life),
      failed: (of, fault) => this.failed(of, fault),
    });
    this.machines.push(machine);
    this.tellPeers();
    return machine;
  }

  private tellPeers(): void {
    const peers = this.peers();
    // One that is closing or starting is told when it has started.
    for (const { log, process } of this.machines) this.time.plan(0, process, () => void log?.setPeers(peers).catch(() => undefined));
  }

  private peers(): LogPeer[] {
    return this.members.map(({ id }) => ({ id, address: `${id}:1`, fingerprint: '' }));
  }

  private async change(change: LogMembershipChange): Promise<void> {
    for (;;) {
      const { log, process } = this.members.find(({ life, id }) => life !== undefined && id !== change.member) ?? {};
      try {
        if (log === undefined || process === undefined) throw new ProcessEnded('nobody is there');
        await process.orEnd(
          new Promise((resolve, reject) => void this.time.plan(0, process, () => void log.change(change).then(resolve, reject))),
        );
        return;
      } catch (error) {
        // It came about before, although nobody could say so.
        if (error instanceof Fault && error.detail['reason'] === (change.kind === 'remove' ? 'no-such-member' : 'already-so')) return;
        await this.sleep(PAUSE_MS);
      }
    }
  }

  private deliver(packet: Packet): void {
    const machine = this.machines.find(({ id }) => id === packet.to);
    const { process, transport } = machine ?? {};
    if (process !== undefined && transport !== undefined) this.time.plan(0, process, () => transport.receive(packet));
    else if (packet.kind === 'call' || packet.kind === 'ping')
      this.network.send({ from: packet.to, to: packet.from, start: 0, kind: 'nobody' });
  }

  private failed(machine: Machine, fault: Fault): void {
    if (!this.excused.has(machine)) this.history.surprises.push(`${machine.id} cannot go on: ${describe(fault)}`);
    const { process, life } = machine;
    // What it answers from now on is that it ends.
    if (life !== undefined) life.hasCrashed = true;
    // After this event: a process does not end in the middle of one.
    this.time.plan(0, undefined, () => {
      if (machine.process !== process) return;
      machine.kill();
      this.bringBack(machine);
    });
  }

  private check(message: RaftMessage): void {
    if (isFromLeader(message) && message.kind !== 'timeout-now') this.checkers.elected(message.from, message.term);
    if (message.kind === 'append') this.checkers.appended(message.from, message.entries, message.prev.term);
  }

  /** One command per index, for ever and for everybody. */
  private watched(machine: Machine, sink: LogSink): LogSink {
    return {
      recordedIndex: () => sink.recordedIndex(),
      apply: (commands) => {
        this.guarded(() => {
          for (const { index, command } of commands) {
            const digest = createHash('sha1').update(command).digest('base64');
            const known = this.commands.get(index) ?? digest;
            this.commands.set(index, digest);
            if (known !== digest) throw new Violation('state machine safety', `${machine.id} is handed another command at ${index}`);
          }
        });
        return sink.apply(commands);
      },
      takeSnapshot: (path) => {
        this.snapshots.taken++;
        return sink.takeSnapshot(path);
      },
      installSnapshot: (path) => {
        this.snapshots.installed++;
        return sink.installSnapshot(path);
      },
      reset: () => sink.reset(),
      leaderChanged: () => sink.leaderChanged(),
    };
  }

  private guarded(check: () => void): void {
    try {
      check();
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      this.violation ??= error;
    }
  }

  /** For a run that stands still. */
  state(): string {
    return this.machines
      .map(({ id, log, life }) => {
        const status = log?.status();
        return `${id} ${life === undefined ? 'down' : 'up'} ${status?.role} t${status?.term} c${status?.commit} a${status?.applied} l${status?.last}`;
      })
      .join('; ');
  }
}
