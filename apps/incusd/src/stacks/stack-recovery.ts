import { Inject, Injectable } from '@nestjs/common';
import { setsLockedBy } from '@incus/db/repositories/projects/applied-sets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import type { HeldSet } from '../apply/run/set-locks.js';
import { type Run, SetRuns } from '../apply/run/set-runs.js';
import { StackRollback } from '../apply/updates/stack-rollback.js';
import { StackUpdates } from '../apply/updates/stack-updates.js';
import { clock } from '../clock.js';
import { Log } from '../log.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';

/** After a longer outage the services may have run for a long time, and only a person can decide to take their data back. */
const RECOVERY_MS = 15 * 60_000;

const daemonIn = (project: string): Caller => ({
  ...{ identity: { kind: 'unix', username: 'root' }, project, allProjects: false, signal: new AbortController().signal },
  requestor: { username: 'root', protocol: 'unix', address: '@' },
});

/** Takes back the updates that the last daemon of this member left unfinished. */
@Injectable()
export class StackRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(SetRuns) private readonly runs: SetRuns,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
    @Inject(StackRollback) private readonly rollback: StackRollback,
    @Log private readonly log: Log,
  ) {}

  /** Call it when the daemon answers requests. */
  async recoverAll(): Promise<void> {
    const sets = await this.store.read((view) => setsLockedBy(view, this.thisMember.id));
    for (const { project, name } of sets.filter(({ checkpoints }) => checkpoints.open !== undefined)) {
      const operation = this.runs.begin(daemonIn(project), { description: 'Recovering stack' }, (run) =>
        this.runs.locked(run, name, (held) => this.recover(run, held)),
      );
      await operation.done;
      this.log.warn({ err: operation.failure, project, set: name }, 'the update of a stack was interrupted');
    }
  }

  private async recover(run: Run, held: HeldSet): Promise<void> {
    await this.updates.clearAway(run, held);
    const { open } = held.record.checkpoints;
    if (open === undefined || Math.abs(clock.nowMs() - Date.parse(open.createdAt)) >= RECOVERY_MS) return;
    run.note(await this.rollback.run(run, held, open, { savesRoots: true }));
  }
}
