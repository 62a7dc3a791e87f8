import { Injectable } from '@nestjs/common';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { Tx, View } from '@incus/db/store/store.js';
import type { Change, Hooks, Participant } from './participant.js';
import type { Step } from './step.js';

/** Asks every feature about a change. `change-participants.ts` lists them. */
@Injectable()
export class Participants {
  private all: readonly Participant[] = [];

  register(all: readonly Participant[]): void {
    this.all = all;
  }

  get tables(): string[] {
    return this.all.flatMap(({ tables }) => tables);
  }

  /** @throws Fault of the first feature that refuses */
  check(view: View, change: Change): void {
    for (const hooks of this.hooksFor(change)) {
      const refusal = hooks.refusal?.(view, change);
      if (refusal !== undefined) throw refusal;
    }
  }

  /** @throws Fault as {@link check} */
  effects(view: View, change: Change): ChangeEffect[] {
    this.check(view, change);
    return this.hooksFor(change).flatMap((hooks) => hooks.effects?.(view, change) ?? []);
  }

  /** Call in the transaction of the change, before the object's own rows change. */
  async writeRows(tx: Tx, change: Change): Promise<void> {
    this.check(tx, change);
    for (const hooks of this.hooksFor(change)) await hooks.rows?.(tx, change);
  }

  /** Runs `work` with the locks and the steps of all features. */
  around(change: Change, work: (steps: readonly Step[]) => Promise<void>): Promise<void> {
    const enter = ([hooks, ...others]: readonly Hooks<Change>[], steps: readonly Step[]): Promise<void> => {
      if (hooks === undefined) return work(steps);
      return hooks.around?.(change, (own) => enter(others, [...steps, ...own])) ?? enter(others, steps);
    };
    return enter(this.hooksFor(change), []);
  }

  private hooksFor({ kind, action }: Change): Hooks<Change>[] {
    return this.all.flatMap(({ [kind]: stances }) => (typeof stances === 'string' ? [] : [stances[action] as Hooks<Change>]));
  }
}
