import { Inject, Injectable } from '@nestjs/common';
import { conflict, EVERYDAY, Fault, publicMessageOf } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { findInstanceById, type InstanceRecord, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import { refuseProtectedStart } from '../core/security-keys.js';
import { Trial } from '../core/trial.js';
import { afterRestart } from '../lifecycle/failed-restart.js';
import { configChanges } from '../spec/volatile-keys.js';
import type { RebuildPlan } from './rebuild-planner.js';
import { RebuildWriter } from './rebuild-writer.js';
import { TrialRuns } from './trial-runs.js';
import { ChangeRunner, isUnknownOutcome } from '../../core/changes/change-runner.js';

const GENERATION = 'volatile.uuid.generation';

/** Rebuilds a running instance. Its row changes, and its old files are deleted, only after the new version has proved to work. */
@Injectable()
export class RunningRebuild {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(RebuildWriter) private readonly writer: RebuildWriter,
    @Inject(TrialRuns) private readonly runs: TrialRuns,
  ) {}

  /** Must be called while holding the instance's lock. The image is unpacked while the old version still runs. */
  write(caller: Caller, plan: RebuildPlan, files: ImageFiles | undefined, signal: AbortSignal, waitSeconds: number): Promise<void> {
    refuseProtectedStart(plan.instance);
    return this.writer.withNewContent(plan, files, signal, async (replace) => {
      signal.throwIfAborted();
      const trial = new Trial(configChanges(plan.instance.config, plan.after.config), plan.after.devices, waitSeconds);
      try {
        await this.exchange(caller, plan, trial, replace, signal);
      } catch (error) {
        // With the wrong files in place, a start could do harm.
        if (error instanceof Fault && error.detail['leftBehind'] !== undefined) throw error;
        const resumed = this.runs.resume(caller, plan.instance);
        const reported = await afterRestart(error, resumed);
        if (reported !== error || this.isCommitted(plan)) throw reported;
        const output = trial.lastOutput && `. Last output of the new version:\n${trial.lastOutput.replace(/^/gm, '  ')}`;
        throw new Fault('internal', `${publicMessageOf(error)}. The previous version runs again${output}`, EVERYDAY, { cause: error });
      }
      // It may have ended during the commit.
      await this.runs.resume(caller, plan.instance);
    });
  }

  private async exchange(
    caller: Caller,
    plan: RebuildPlan,
    trial: Trial,
    replace: () => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { instance, after, volume } = plan;
    const records = [{ kind: 'instance-update', volume, generation: after.config[GENERATION] ?? '' }] as const;
    const attempt = (undo: Undo): Promise<void> => {
      undo.add('stop the new version', () => this.runs.stop(instance).finally(() => this.runs.end(instance)));
      return this.runs.attempt(caller, instance, trial, signal);
    };
    await this.runs.stop(instance);
    await this.changes.runFor(
      { kind: 'instance', action: 'restore', object: instance, caller },
      [{ records, apply: replace }, { apply: attempt }],
      async (rows) => {
        await this.commit(caller, plan, trial, rows);
        this.runs.end(instance);
      },
    );
  }

  private async commit(caller: Caller, plan: RebuildPlan, trial: Trial, rows: (tx: Tx) => Promise<void>): Promise<void> {
    const { id, nodeId, project } = plan.instance;
    try {
      await this.store.transaction(async (tx) => {
        const stored = findInstanceById(tx, id);
        if (stored?.nodeId !== nodeId) throw conflict('The instance has moved to another member');
        await rows(tx);
        await updateInstance(tx, id, effectiveProject(tx, project, 'profiles'), trial.applyTo(stored));
        tx.emit(eventOf(caller, 'instance-updated', stored));
      });
    } catch (error) {
      if (!isUnknownOutcome(error)) throw error;
      const isSaved = await this.store.read((view) => hasGeneration(findInstanceById(view, id), plan)).catch(() => false);
      if (isSaved) return;
      // The guest must not keep running on files that recovery may still discard.
      await Promise.allSettled([this.runs.stop(plan.instance)]);
      this.runs.end(plan.instance);
      throw error;
    }
  }

  private isCommitted(plan: RebuildPlan): boolean {
    const stored = this.store.readNow((view) => findInstanceById(view, plan.instance.id));
    return hasGeneration(stored, plan);
  }
}

const hasGeneration = (stored: InstanceRecord | undefined, { after }: RebuildPlan): boolean =>
  stored?.config[GENERATION] === after.config[GENERATION];
