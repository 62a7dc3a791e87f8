/** Runs commands on an empty cluster, and judges each by the model. */
import { setTimeout as pause } from 'node:timers/promises';
import { messageOf } from '@incus/base/fault.js';
import { HANG, type OperatedCluster } from './cluster.js';
import type { Exports, Step } from './steps/step.js';
import { differences, emptyWorld, Impossible, MEMBERS, withLooseEnds, type World } from './world.js';

/** A member may finish its clean-up after the reply, and recovers in the background after a restart. */
const CLEAN_UP_MS = 5_000;
const RECOVERY_MS = 30_000;
const INTERNAL_ERROR = /internal (server )?error|unexpected error|\bE[A-Z]{4,}\b|SQLITE_|TypeError|invariant/;

export interface Command extends Step {
  readonly kind: string;
  /** The member that the client talks to. */
  readonly via: string;
  /** A member that gets SIGKILL while the command runs, and then starts again. */
  readonly kill?: { readonly member: string; readonly afterMs: number };
}

export interface Finding {
  /** A shorter script must end with the same one. */
  readonly title: string;
  readonly details: readonly string[];
}

export const lineOf = ({ via, command, kill }: Command): string =>
  `${via}$ incus ${command.replace(/ +/g, ' ').trim()}${kill === undefined ? '' : `  # kill -9 ${kill.member} after ${kill.afterMs} ms`}`;

export class Session {
  world = emptyWorld();
  exports: Exports = { instances: {}, volumes: {} };
  succeeded = 0;

  constructor(private readonly cluster: OperatedCluster) {}

  async run(command: Command): Promise<Finding | undefined> {
    const { kind, via, kill } = command;
    const predicted = this.predict(command);
    const [error] = await Promise.all([this.cluster.run(via, command.command), kill && this.crash(kill)]);
    const finding = (what: string, ...details: string[]): Finding => ({
      title: `${kind}: ${what}`,
      details: [error ?? [], details].flat(),
    });
    if (error === HANG) return finding('it hangs');
    if (error === undefined) {
      if (predicted instanceof Impossible) return finding('it succeeded, but must be refused', predicted.message);
      this.succeeded++;
      this.exports = predicted.exports;
      const wrong = await this.awaitOneOf([predicted.world], command);
      return wrong.length === 0 ? undefined : finding('it succeeded with a wrong result', ...wrong);
    }
    const isPossible = !(predicted instanceof Impossible);
    const wasDue = isPossible && command.mayFail?.(this.world) !== true;
    const wrong = await this.awaitOneOf([this.world, ...(kill && isPossible ? [predicted.world] : [])], command);
    if (wrong.length > 0) return finding(kill ? 'it ended neither whole nor undone' : 'it failed, but changed something', ...wrong);
    if (kill) return undefined;
    if (INTERNAL_ERROR.test(error)) return finding('it failed with an internal error');
    return wasDue ? finding('it was refused') : undefined;
  }

  /** Everything can be deleted, and nothing is left. */
  async deleteEverything(): Promise<Finding | undefined> {
    const [via] = MEMBERS;
    const { instances, volumes, profiles, networks } = await this.cluster.observe(via);
    for (const command of [
      ...Object.values(instances).map(({ name, project }) => `delete --force ${name} --project ${project}`),
      ...Object.values(volumes).map(
        (one) => `storage volume delete ${one.pool} ${one.name} --project ${one.project} --target ${one.member}`,
      ),
      ...Object.keys(profiles).map((name) => `profile delete ${name}`),
      ...Object.keys(networks).map((name) => `network delete ${name}`),
    ]) {
      const error = await this.cluster.run(via, command);
      if (error !== undefined) return { title: 'at the end, something cannot be deleted', details: [`incus ${command}`, error] };
    }
    const left = await this.awaitOneOf([emptyWorld()], { via });
    return left.length === 0 ? undefined : { title: 'at the end, something is left', details: left };
  }

  private predict(step: Step): { readonly world: World; readonly exports: Exports } | Impossible {
    const [world, exports] = [structuredClone(this.world), structuredClone(this.exports)];
    try {
      step.effect(world, exports);
      return { world: withLooseEnds(world), exports };
    } catch (error) {
      if (error instanceof Impossible) return error;
      throw error;
    }
  }

  private async crash({ member, afterMs }: NonNullable<Command['kill']>): Promise<void> {
    await pause(afterMs);
    await this.cluster.daemon(member).crash();
    await this.cluster.daemon(member).launch();
  }

  /** @returns The differences from the nearest of these worlds, if the cluster reaches none. */
  private async awaitOneOf(worlds: readonly World[], { via, kill }: Pick<Command, 'via' | 'kill'>): Promise<string[]> {
    const deadline = Date.now() + (kill ? RECOVERY_MS : CLEAN_UP_MS);
    for (;;) {
      const isLate = Date.now() > deadline;
      const found = await this.cluster.observe(via).catch(messageOf);
      const wrong = worlds.map((world) => differences(world, found)).reduce((a, b) => (b.length < a.length ? b : a));
      if (typeof found !== 'string' && wrong.length === 0) {
        this.world = found;
        this.cluster.markers.renew(found);
      }
      if (wrong.length === 0 || isLate) return wrong;
      await pause(200);
    }
  }
}
