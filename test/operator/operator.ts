/** The random operator: rounds of everyday commands, each from an empty cluster to an empty one. See docs/internals/operator.md. */
import { Seeded } from '../simulation/seeded.js';
import { OperatedCluster } from './cluster.js';
import { type Command, type Finding, lineOf, Session } from './session.js';
import { shrink } from './shrink.js';
import { STEP_KINDS } from './steps/all.js';
import { Choice } from './steps/step.js';
import { Impossible, MEMBERS } from './world.js';

const ROUND_STEPS = 150;
const KILL_DELAY_MS_MAX = 300;
const WEIGHTED = Object.entries(STEP_KINDS).flatMap((entry) => Array.from({ length: entry[1].weight }, () => entry));

export interface OperatorOptions {
  /** Round N uses this seed plus N. */
  readonly seed: number;
  readonly steps: number;
  readonly isReal?: boolean;
  /** The share of commands during which a member is killed. */
  readonly kills?: number;
  readonly shrinks?: boolean;
  readonly signal?: AbortSignal;
  readonly onFinding?: (report: string) => void;
}

interface Round {
  readonly script: readonly Command[];
  readonly finding: Finding | undefined;
  readonly succeeded: number;
}

export class Operator {
  private cluster: OperatedCluster | undefined;

  constructor(private readonly options: OperatorOptions) {}

  /** A finding ends its round, and the next round begins. */
  async run(): Promise<{ readonly succeeded: number; readonly findings: readonly string[] }> {
    const findings: string[] = [];
    let succeeded = 0;
    try {
      for (let seed = this.options.seed, left = this.options.steps; left > 0; seed++) {
        const [random, length] = [new Seeded(seed), Math.min(left, ROUND_STEPS)];
        const round = await this.play((session, at) => (at < length ? this.choose(random, session) : undefined));
        left -= round.script.length;
        succeeded += round.succeeded;
        if (round.finding === undefined) continue;
        const report = await this.report(round, seed);
        findings.push(report);
        this.options.onFinding?.(report);
      }
    } finally {
      await this.discardCluster();
    }
    return { succeeded, findings };
  }

  private choose(random: Seeded, { world, exports }: Session): Command {
    for (;;) {
      const [kind, maker] = random.pick(WEIGHTED);
      try {
        const command = {
          ...maker.choose(new Choice(random, world, exports, this.options.isReal === true)),
          kind,
          via: random.pick(MEMBERS),
        };
        const kill = { member: random.pick(MEMBERS), afterMs: random.below(KILL_DELAY_MS_MAX) };
        return random.chance(this.options.kills ?? 0) ? { ...command, kill } : command;
      } catch (error) {
        if (!(error instanceof Impossible)) throw error;
      }
    }
  }

  private async play(next: (session: Session, at: number) => Command | undefined): Promise<Round> {
    this.cluster ??= await OperatedCluster.start(this.options.isReal === true);
    const session = new Session(this.cluster);
    const script: Command[] = [];
    let finding: Finding | undefined;
    while (finding === undefined) {
      this.options.signal?.throwIfAborted();
      const command = next(session, script.length);
      if (command === undefined) break;
      script.push(command);
      finding = await session.run(command);
    }
    const leftover = await session.deleteEverything();
    if (leftover !== undefined) await this.discardCluster();
    return { script, finding: finding ?? leftover, succeeded: session.succeeded };
  }

  private async report(round: Round, seed: number): Promise<string> {
    let shortest = round;
    if (this.options.shrinks === true)
      await shrink(round.script, async (script) => {
        const replayed = await this.play((_session, at) => script[at]);
        if (replayed.finding?.title === round.finding?.title) shortest = replayed;
        return shortest === replayed;
      });
    const { script, finding } = shortest;
    const lines = [...script.map(lineOf), ...(finding?.details ?? [])];
    return [`${finding?.title} (again: --seed ${seed} --steps ${round.script.length})`, ...lines.map((line) => `  ${line}`)].join('\n');
  }

  private async discardCluster(): Promise<void> {
    const { cluster } = this;
    this.cluster = undefined;
    await cluster?.dispose();
  }
}
