import type { Seeded } from '../../simulation/seeded.js';
import type { OperatedCluster } from '../cluster.js';
import {
  type Archive,
  Impossible,
  type Instance,
  instanceKey,
  type Place,
  POOLS,
  PROJECTS,
  type State,
  type Volume,
  volumeKey,
  type World,
} from '../world.js';
import type { FollowUp } from '../follow-up.js';

/** Each reason that a user would accept for a refusal, and whether it holds. */
export type Reasons = Readonly<Record<string, boolean>>;

/** One command with fixed names, so that it can run again in a shorter script. */
export interface Step {
  /** The arguments of `incus`. */
  readonly command: string;
  readonly input?: string | ((cluster: OperatedCluster) => Promise<string>);
  /** The member that the client must talk to. */
  readonly via?: string;
  /**
   * Changes the world as the command does when it succeeds.
   * @param seen What the cluster shows afterwards. Only for what the server may choose, such as a member.
   * @throws Impossible
   */
  effect(world: World, archive: Archive, seen: World): void;
  /** Why the cluster may refuse the command in this world. Default: what is possible must succeed. */
  mayFail?(world: World): Reasons;
  /** Checks what the model does not keep, after a success. It is left out after two commands at once, and after a disturbance. */
  followUp?(then: FollowUp, output: string): Promise<void>;
  /** The command shuts this member down, and the operator starts it again. */
  readonly reboots?: string;
  /** It changes many objects one by one, so no command runs beside it. */
  readonly isAlone?: boolean;
  /** The manual says to run it again after a failure. The result counts after that. */
  readonly isRepeated?: boolean;
  /** No member is killed or silenced during it. */
  readonly isUndisturbed?: boolean;
  /** `via` is not a member yet. */
  readonly joins?: boolean;
}

export interface StepKind {
  readonly weight: number;
  /** The route of the API that it stands for, as in `openapi.json`. */
  readonly route?: string;
  /** Those of its follow-up. */
  readonly laterRoutes?: readonly string[];
  /** @throws Impossible if the world has nothing to use it on */
  choose(choice: Choice): Step;
}

export interface Host {
  readonly isReal: boolean;
  readonly hasRestic: boolean;
}

/** For a command that is not atomic, or whose follow-up must run. */
export const UNINTERRUPTED = { isAlone: true, isUndisturbed: true } as const;

export const reasonsToRefuse = (step: Step, world: World): string[] =>
  Object.entries(step.mayFail?.(world) ?? {}).flatMap(([reason, holds]) => (holds ? reason : []));

export const inProject = ({ project }: Pick<Place, 'project'>): string => `--project ${project}`;
export const onMember = (place: Place): string => `${inProject(place)} --target ${place.member}`;

/** The random choices of one action. The names are few, so that they collide and are reused. */
export class Choice {
  readonly world: World;
  readonly archive: Archive;
  /** Parallel commands mostly concern the same objects. */
  private readonly focus: { instance?: Instance; volume?: Volume } = {};

  constructor(
    private readonly random: Seeded,
    { world, archive }: State,
    readonly host: Host,
  ) {
    [this.world, this.archive] = [world, archive];
  }

  of<T>(values: readonly T[]): T {
    if (values.length === 0) throw new Impossible('nothing to choose from');
    return this.random.pick(values);
  }

  keyOf(objects: object): string {
    return this.of(Object.keys(objects));
  }

  name(prefix: string, count = 3): string {
    return `${prefix}${this.random.between(1, count)}`;
  }

  /** @returns The flag, or more often nothing. */
  flag(flag: string): string {
    return this.random.chance(0.3) ? flag : '';
  }

  member(): string {
    return this.keyOf(this.world.members);
  }

  instancePlace(): Place {
    return { name: this.name('op', 4), project: this.of(PROJECTS), pool: this.of(POOLS), member: this.member() };
  }

  /** Often beside an instance, which can then attach it. */
  volumePlace(): Place {
    const anywhere = this.instancePlace();
    const { project, member } = this.of([anywhere, ...Object.values(this.world.instances)]);
    return { name: this.name('v', 2), pool: anywhere.pool, project, member };
  }

  /** @param suits Mostly holds for the result, so that most commands can succeed. */
  instance(suits: (instance: Instance) => boolean = () => true): Instance & { readonly key: string } {
    const instance = this.preferring(Object.values(this.world.instances), suits, this.focus.instance);
    this.focus.instance = instance;
    return { ...instance, key: instanceKey(instance) };
  }

  volume(suits: (volume: Volume) => boolean = () => true): Volume & { readonly key: string } {
    const volume = this.preferring(Object.values(this.world.volumes), suits, this.focus.volume);
    this.focus.volume = volume;
    return { ...volume, key: volumeKey(volume) };
  }

  private preferring<T>(all: readonly T[], suits: (one: T) => boolean, last: T | undefined): T {
    if (last !== undefined && this.random.chance(0.6)) return last;
    return this.of(this.random.chance(0.85) ? all.filter(suits) : all);
  }
}
