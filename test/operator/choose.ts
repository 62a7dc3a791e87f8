/** Chooses the next action at random. */
import { DEADLINE_MS, LATE_MS } from '@incus/drivers/host/lanes/lane.js';
import type { Seeded } from '../simulation/seeded.js';
import { chooseOutage } from './outage.js';
import type { Stall } from './disks.js';
import type { Action, Command, Outage } from './script.js';
import { STEP_KINDS } from './steps/all.js';
import { Choice, type Host } from './steps/step.js';
import { Impossible, SHARED_POOL, type State } from './world.js';
import { chooseClockJump } from './clock-jumps.js';

export interface Mix {
  /** The kinds of steps that are left out. */
  readonly without: readonly string[];
  /** The shares of actions with a second command, a killed member, and a silent member. */
  readonly pairs: number;
  readonly kills: number;
  readonly silences: number;
  /** The share of actions during which a member has a wrong time. */
  readonly clockJumps?: number;
  /** The share of actions during which a disk stalls, and the share of those stalls that outlast the deadline of the lanes. */
  readonly stalls?: number;
  readonly longStalls?: number;
  /** The share of rounds that end with an outage while healing is on, and the kinds to choose from. */
  readonly outages?: number;
  readonly outageKinds?: readonly Outage['kind'][];
}

const WEIGHTED = Object.entries(STEP_KINDS).flatMap((entry) => Array.from({ length: entry[1].weight }, () => entry));

/** The last action of a round. */
export function chooseEnding(random: Seeded, { world }: State, { outages = 0, outageKinds = [] }: Mix): Action | undefined {
  const outage = random.chance(outages) ? chooseOutage(random, world, outageKinds) : undefined;
  return outage === undefined ? undefined : { commands: [], outage };
}

export function chooseAction(random: Seeded, state: State, host: Host, mix: Mix): Action {
  const choice = new Choice(random, state, host);
  const first = chooseCommand(choice, mix);
  const second = first.isAlone !== true && random.chance(mix.pairs) ? chooseCommand(choice, mix) : undefined;
  const commands = second === undefined || second.isAlone === true ? [first] : [first, second];
  const members = Object.keys(state.world.members);
  if (mix.clockJumps && random.chance(mix.clockJumps) && first.isUndisturbed !== true && members.length >= 3)
    return { commands: [first], clockJump: chooseClockJump(random, members) };
  if (mix.stalls && random.chance(mix.stalls) && first.isUndisturbed !== true && members.length >= 3)
    return { commands, disturbance: chooseStall(random, first, members, host, mix) };
  const signal = random.chance(mix.kills) ? 'SIGKILL' : random.chance(mix.silences) ? 'SIGSTOP' : undefined;
  // A client waits for its own member without a limit.
  const victims = Object.keys(state.world.members).filter((member) => signal === 'SIGKILL' || commands.every(({ via }) => via !== member));
  // With fewer members, only one of them votes.
  if (signal === undefined || first.isUndisturbed === true || Object.keys(state.world.members).length < 3) return { commands };
  const afterMs = chooseDelay(random, host);
  return { commands, disturbance: { signal, member: random.pick(victims), afterMs } };
}

/** Most commands are short, so short delays are more likely. */
const chooseDelay = (random: Seeded, host: Host): number => Math.round((host.isReal ? 600 : 150) * random.next() ** 2);

/** Prefers the pools and members that the command names. */
function chooseStall(random: Seeded, { command }: Command, members: readonly string[], host: Host, { longStalls = 0 }: Mix): Stall {
  const pools = command.includes(SHARED_POOL) ? 'shared pool' : 'local pools';
  const named = members.filter((member) => command.includes(member));
  return {
    disk: random.pick([pools, pools, 'shared pool', 'system disk'] as const),
    member: random.pick(named.length > 0 && random.chance(0.8) ? named : members),
    afterMs: chooseDelay(random, host),
    forMs: (random.chance(longStalls) ? DEADLINE_MS + LATE_MS : 0) + Math.round(3 * LATE_MS * random.next()),
  };
}

function chooseCommand(choice: Choice, { without }: Mix): Command {
  for (;;) {
    const [kind, maker] = choice.of(WEIGHTED);
    if (without.includes(kind)) continue;
    try {
      return { kind, via: choice.member(), route: maker.route, laterRoutes: maker.laterRoutes, ...maker.choose(choice) };
    } catch (error) {
      if (!(error instanceof Impossible)) throw error;
    }
  }
}
