import type { Seeded } from '../../simulation/seeded.js';
import { Impossible, type Instance, instanceKey, type Volume, volumeKey, type World } from '../world.js';

/** What the exported files held when they were written, by file name. */
export interface Exports {
  readonly instances: Record<string, Instance>;
  readonly volumes: Record<string, Volume>;
}

/** One command with fixed names, so that it can run again in a shorter script. */
export interface Step {
  /** The arguments of `incus`. */
  readonly command: string;
  /** Changes the world as the command does when it succeeds. @throws Impossible */
  effect(world: World, exports: Exports): void;
  /** The cluster may refuse the command in this world. Default: what is possible must succeed. */
  mayFail?(world: World): boolean;
}

export interface StepKind {
  readonly weight: number;
  /** @throws Impossible if the world has nothing to use it on */
  choose(choice: Choice): Step;
}

/** Random choices. The names are few, so that they collide and are reused. */
export class Choice {
  constructor(
    private readonly random: Seeded,
    readonly world: World,
    readonly exports: Exports,
    readonly isReal: boolean,
  ) {}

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

  instance(): Instance & { readonly key: string; readonly scope: string } {
    const instance = this.of(Object.values(this.world.instances));
    return { ...instance, key: instanceKey(instance), scope: `--project ${instance.project}` };
  }

  volume(): Volume & { readonly key: string; readonly scope: string } {
    const volume = this.of(Object.values(this.world.volumes));
    return { ...volume, key: volumeKey(volume), scope: `--project ${volume.project} --target ${volume.member}` };
  }
}

export function requireThat(condition: boolean, what: string): void {
  if (!condition) throw new Impossible(`it needs ${what}`);
}
