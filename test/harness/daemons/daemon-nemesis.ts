import { setTimeout as pause } from 'node:timers/promises';
import type { Seeded } from '../../simulation/seeded.js';
import type { Spans } from '../nemesis.js';
import type { DaemonGroup } from './daemon-group.js';
import type { Joins } from './joins.js';
import type { Probe } from './recovery.js';

export const DAEMON_FAULTS = [
  'kill',
  'kill the leader',
  'power loss',
  'pause',
  'pause the leader',
  'cut',
  'cut one way',
  'isolate',
  'isolate the leader',
  'loss of 5 %',
  'delay of 200 ms',
  'full disk',
  'clock an hour ahead',
  'clock an hour behind',
  'join',
  'join under faults',
] as const;
export type DaemonFault = (typeof DAEMON_FAULTS)[number];

/** Long enough for a group that has no majority at the start of it to be found out as stuck. */
const RECOVERY_MS = 90_000;
const HOUR_S = 3600;
const LOSS_PERCENT = 5;
/** There and back. */
const DELAY_MS = 200;

export interface Recovery {
  readonly fault: DaemonFault;
  /** From the moment at which a majority was there, connected, after the fault had begun, to the next acknowledged write. */
  readonly usableMs: number;
  /** From the end of the fault until every member had a write acknowledged. */
  readonly wholeMs: number;
}

interface Trouble {
  /** Whether most members stay, connected. */
  readonly keepsMajority: boolean;
  /** What takes time, and does nothing yet. */
  prepare?(): Promise<void>;
  begin(): Promise<void> | void;
  /** @returns When a majority was there again, where that was before everything was. */
  end(): Promise<number | undefined> | Promise<void> | void;
}

/** Does one bad thing after the other to a cluster, takes each back, and measures how long it was of no use. */
export class DaemonNemesis {
  readonly done = new Map<DaemonFault, number>();
  readonly recoveries: Recovery[] = [];

  constructor(
    private readonly group: DaemonGroup,
    private readonly probe: Probe,
    private readonly joins: Joins,
    private readonly seeded: Seeded,
    private readonly spans: Spans,
    private readonly say: (line: string) => void,
  ) {}

  async strike(fault: DaemonFault = this.seeded.pick(DAEMON_FAULTS)): Promise<void> {
    this.done.set(fault, (this.done.get(fault) ?? 0) + 1);
    const lastsMs = this.seeded.between(this.spans.min, this.spans.max);
    // Drawn in any case: what is hit must not depend on what came before.
    const any = this.seeded.below(this.group.members.length);
    const at = fault.endsWith('the leader') ? ((await this.group.leader())?.at ?? any) : any;
    this.say(`${fault}: member ${at + 1}, ${lastsMs} ms`);
    if (fault === 'join') return this.joins.undisturbed(at);
    const trouble = this.trouble(fault, at);
    if (fault === 'join under faults') await this.joins.begin(at);
    await trouble.prepare?.();
    const begun = performance.now();
    await trouble.begin();
    const usable = trouble.keepsMajority ? this.probe.next(begun, RECOVERY_MS).then((when) => when - begun) : undefined;
    usable?.catch(() => undefined);
    await pause(lastsMs);
    const majorityAt = (await trouble.end()) ?? performance.now();
    const healedAt = performance.now();
    const usableMs = (await usable) ?? (await this.probe.next(majorityAt, RECOVERY_MS)) - majorityAt;
    await Promise.all(this.group.members.map((member) => this.probe.next(healedAt, RECOVERY_MS, member.at)));
    const wholeMs = performance.now() - healedAt;
    this.recoveries.push({ fault, usableMs, wholeMs });
    this.say(`  acknowledged after ${usableMs.toFixed()} ms; every member ${wholeMs.toFixed()} ms after the end`);
    if (fault === 'join under faults') await this.joins.recover();
  }

  private trouble(fault: DaemonFault, at: number): Trouble {
    const { group } = this;
    const { lan } = group;
    const { daemon, disk, clock } = group.of(at);
    const others = group.members.map((member) => member.at).filter((other) => other !== at);
    const heal = (): void => group.healAll();
    switch (fault) {
      case 'kill':
      case 'kill the leader':
        return { keepsMajority: true, begin: () => daemon.end('SIGKILL'), end: () => group.restart(at) };
      case 'power loss':
        return {
          keepsMajority: false,
          begin: async () => void (await Promise.all(group.members.map((member) => member.daemon.end('SIGKILL')))),
          end: () => this.restartAll(),
        };
      case 'pause':
      case 'pause the leader':
        return { keepsMajority: true, begin: () => daemon.pause(), end: () => daemon.resume() };
      case 'cut':
      case 'cut one way': {
        const other = this.seeded.pick(others);
        const begin = (): void => {
          lan.cut(at, other);
          if (fault === 'cut') lan.cut(other, at);
        };
        return { keepsMajority: true, begin, end: heal };
      }
      case 'isolate':
      case 'isolate the leader':
        return {
          keepsMajority: true,
          begin: () => {
            for (const other of others) {
              lan.cut(at, other);
              lan.cut(other, at);
            }
          },
          end: heal,
        };
      case 'loss of 5 %':
        return { keepsMajority: true, begin: () => lan.lose(LOSS_PERCENT), end: heal };
      case 'delay of 200 ms':
        return { keepsMajority: true, prepare: () => lan.prepareDelay(DELAY_MS / 2, group.folder), begin: () => lan.delay(), end: heal };
      case 'full disk':
        return { keepsMajority: true, begin: () => disk?.fill(), end: () => this.freeDisk(at) };
      case 'clock an hour ahead':
      case 'clock an hour behind':
        return {
          keepsMajority: true,
          begin: () => clock?.jump(fault.endsWith('ahead') ? HOUR_S : -HOUR_S),
          end: () => clock?.jump(0),
        };
      case 'join':
        throw new Error('a join alone is no trouble');
      case 'join under faults': {
        const mean = this.seeded.pick(['kill', 'kill the leader', 'pause', 'isolate', 'loss of 5 %', 'joiner'] as const);
        const victim = mean === 'joiner' ? undefined : this.trouble(mean, at);
        this.say(`  meanwhile: ${mean}`);
        return victim ?? { keepsMajority: true, begin: () => this.joins.killJoiner(), end: () => undefined };
      }
    }
  }

  /** As when the power is back: all at once. @returns When the second of them was ready. */
  private async restartAll(): Promise<number | undefined> {
    const ready: number[] = [];
    await Promise.all(
      this.group.members.map(async ({ at }) => {
        await this.group.restart(at);
        ready.push(performance.now());
      }),
    );
    return ready[Math.floor(this.group.members.length / 2)];
  }

  /** A daemon that gave up on its full disk is started again by whoever watches over it, as by systemd. */
  private async freeDisk(at: number): Promise<void> {
    const { daemon, disk } = this.group.of(at);
    disk?.free();
    if (daemon.isRunning) return;
    this.say(`  gave up on its full disk: ${daemon.ownEnds.splice(0).join('; ').slice(-400)}`);
    await this.group.restart(at);
  }
}
