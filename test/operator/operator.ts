/** The random operator: rounds of everyday commands, each from an empty cluster to an empty one. See docs/internals/operator.md. */
import { existsSync } from 'node:fs';
import { previousRelease } from '../fixtures/upgrade/versions.js';
import { Seeded } from '../simulation/seeded.js';
import { chooseAction, chooseEnding, type Mix } from './choose.js';
import { closingCommands } from './closing.js';
import { OperatedCluster, RESTIC } from './cluster.js';
import { type Action, type Finding, linesOf } from './script.js';
import { Session } from './session.js';
import { shrink } from './shrink.js';
import { TenantRound } from './tenants/tenant-round.js';
import type { State } from './world.js';
import { isCut } from './cuts.js';
import type { Beginning } from './protected/beginnings.js';
import { type ProtectedOptions, ProtectedRound } from './protected/protected-round.js';
import { SavedRound } from './saved/saved-round.js';
import { StackRound } from './stacks/stack-round.js';
import type { Host } from './steps/step.js';
import { neverSucceeded, succeededKinds, type Try } from './tally.js';

const ROUND_STEPS = 150;
/** A stack has few states, and each of its steps takes seconds. */
const STACK_ROUND_STEPS = 30;
const USUAL_BEGINNING: Beginning = { isSingle: false, isReleased: false };

export interface OperatorOptions extends Mix {
  /** Round N uses this seed plus N. */
  readonly seed: number;
  readonly steps: number;
  readonly roundSteps?: number | undefined;
  /** The share of rounds that two tenants play instead of the administrator. */
  readonly tenants?: number;
  /** The share of rounds that work on one stack. */
  readonly stacks?: number;
  /** The share of rounds that work on one protected stack. */
  readonly protected?: number;
  /** The share of rounds that work on one container with its memory. They need real drivers and CRIU. */
  readonly saved?: number;
  /** The share of the protected rounds that begin on a single server. */
  readonly singles?: number;
  /** The share of those that begin on the previous release. */
  readonly upgrades?: number;
  readonly isReal?: boolean;
  /** For how long it may shorten the script of each finding. */
  readonly shrinkMs?: number;
  /** Ends the run after the closing commands of the present round. */
  readonly signal?: AbortSignal;
  readonly onFinding?: (report: string) => void;
  readonly onAction?: (action: Action) => void;
  readonly onProtectedStep?: ProtectedOptions['onStep'];
}

export interface Summary {
  readonly steps: number;
  /** The kind of each command that has succeeded. */
  readonly succeeded: readonly string[];
  readonly findings: readonly string[];
}

/** These have a model of their own. */
type SpecialRound = 'tenants' | 'stacks' | 'protected' | 'saved';

interface Round {
  readonly script: readonly Action[];
  /** The commands after the script, if the last of them has the finding. */
  readonly closing: readonly Action[];
  readonly finding: Finding | undefined;
  readonly tries: readonly Try[];
}

export class Operator {
  private cluster: OperatedCluster | undefined;

  constructor(private readonly options: OperatorOptions) {}

  private get isInterrupted(): boolean {
    return this.options.signal?.aborted === true;
  }

  /** A finding ends its round, and the next round begins. */
  async run(): Promise<Summary> {
    const host = { isReal: this.options.isReal === true, hasRestic: existsSync(RESTIC) };
    const findings: string[] = [];
    const tries: Try[] = [];
    const note = (report: string): void => {
      findings.push(report);
      this.options.onFinding?.(report);
    };
    let steps = 0;
    try {
      for (let seed = this.options.seed; steps < this.options.steps && !this.isInterrupted; seed++) {
        const random = new Seeded(seed);
        const special = this.specialRoundOf(seed, host);
        const length = Math.min(
          this.options.steps - steps,
          this.options.roundSteps ?? (special === undefined || special === 'tenants' ? ROUND_STEPS : STACK_ROUND_STEPS),
        );
        if (special !== undefined) {
          const played = await this.playSpecial(special, random, seed, length);
          steps += special === 'protected' && played.report === undefined ? played.tries.length : length;
          tries.push(...played.tries);
          if (played.report !== undefined) note(played.report);
          continue;
        }
        const round = await this.play((state, at) => {
          if (at < length) return chooseAction(random, state, host, this.options);
          return at === length ? chooseEnding(random, state, this.options) : undefined;
        });
        steps += round.script.length;
        tries.push(...round.tries);
        if (round.finding !== undefined) note(await this.report(round, seed));
      }
    } finally {
      await this.discardCluster();
    }
    for (const report of neverSucceeded(tries)) note(report);
    return { steps, succeeded: succeededKinds(tries), findings };
  }

  /** Not drawn from the round's own numbers, so that a seed gives the same commands with every share. */
  private specialRoundOf(seed: number, { hasRestic, isReal }: Host): SpecialRound | undefined {
    const { tenants = 0, stacks = 0 } = this.options;
    if (new Seeded(seed ^ 0x5a7e).chance(this.options.saved ?? 0)) return 'saved';
    if (new Seeded(seed ^ 0x5eed).chance(this.options.protected ?? 0) && hasRestic && tenants < 1 && stacks < 1) return 'protected';
    const random = new Seeded(~seed);
    if (random.chance(tenants) && hasRestic && !isReal && stacks < 1) return 'tenants';
    return random.chance(stacks) && hasRestic ? 'stacks' : undefined;
  }

  private async playSpecial(name: SpecialRound, random: Seeded, seed: number, steps: number): Promise<{ report?: string; tries: Try[] }> {
    const { singles = 0, upgrades = 0, signal, onProtectedStep: onStep } = this.options;
    const own = new Seeded(seed ^ 0xbe91);
    const beginning = name === 'protected' ? { isSingle: own.chance(singles), isReleased: own.chance(upgrades) } : USUAL_BEGINNING;
    if (beginning.isSingle || beginning.isReleased) await this.discardCluster();
    const cluster = (this.cluster ??= await this.startCluster(beginning));
    await cluster.clearArchive();
    const rounds = {
      tenants: () => new TenantRound(cluster, random),
      stacks: () => new StackRound(cluster, random, this.options.kills),
      saved: () => new SavedRound(cluster, random, this.options.kills),
      protected: () => new ProtectedRound(cluster, random, { ...beginning, signal, onStep }),
    };
    const round = rounds[name]();
    const finding = await round.run(steps);
    const { tries } = round;
    // An upgraded cluster keeps the former defaults, which the other models do not know.
    if (finding !== undefined || beginning.isReleased) await this.discardCluster();
    if (finding === undefined) return { tries };
    const flags = name === 'protected' ? ` --singles ${Number(beginning.isSingle)} --upgrades ${Number(beginning.isReleased)}` : '';
    const lines = [...round.script, ...finding.details].map((line) => `  ${line}`);
    return { report: [`${finding.title} (again: --${name} 1${flags} --seed ${seed} --steps ${steps})`, ...lines].join('\n'), tries };
  }

  /** @param restores Whether to restore every snapshot, export and backup before everything is deleted. */
  private async play(next: (state: State, at: number) => Action | undefined, restores = true): Promise<Round> {
    const cluster = (this.cluster ??= await this.startCluster());
    await cluster.clearArchive();
    const session = new Session(cluster);
    const run = (action: Action, list: Action[]): Promise<Finding | undefined> => {
      this.options.onAction?.(action);
      list.push(action);
      return session.run(action);
    };
    const [script, closing]: [Action[], Action[]] = [[], []];
    let finding: Finding | undefined;
    while (finding === undefined) {
      const action = this.isInterrupted ? undefined : next(session.state, script.length);
      if (action === undefined) break;
      finding = await run(action, script);
    }
    const tries = [...session.tries];
    let last = finding === undefined ? undefined : await session.startOver();
    for (const command of last === undefined
      ? closingCommands(() => session.state, restores && finding === undefined, session.promised)
      : []) {
      last = await run({ commands: [command] }, closing);
      if (last !== undefined) break;
    }
    if (last !== undefined) await this.discardCluster();
    return { script, closing: finding === undefined ? closing : [], finding: finding ?? last, tries };
  }

  private async report(round: Round, seed: number): Promise<string> {
    let shortest = round;
    const deadline = Date.now() + (this.options.shrinkMs ?? 0);
    await shrink(round.script, async (script) => {
      if (Date.now() >= deadline || this.isInterrupted) return false;
      const replayed = await this.play((_state, at) => script[at], round.closing.length > 0);
      if (replayed.finding?.title === round.finding?.title) shortest = replayed;
      return shortest === replayed;
    });
    const { script, closing, finding } = shortest;
    const lines = [...[...script, ...closing].flatMap(linesOf), ...(finding?.details ?? [])];
    return [`${finding?.title} (again: --seed ${seed} --steps ${round.script.length})`, ...lines.map((line) => `  ${line}`)].join('\n');
  }

  private startCluster({ isSingle, isReleased } = USUAL_BEGINNING): Promise<OperatedCluster> {
    const { isReal = false, stalls = 0, outageKinds = [] } = this.options;
    const installation = isReleased ? previousRelease() : undefined;
    return OperatedCluster.start({ isReal, canStall: stalls > 0, canCut: outageKinds.some(isCut), isSingle, installation });
  }

  private async discardCluster(): Promise<void> {
    const { cluster } = this;
    this.cluster = undefined;
    await cluster?.dispose();
  }
}
