import { Inject, Injectable } from '@nestjs/common';
import { conflict, EVERYDAY, Fault, faultFrom, publicMessageOf } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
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
import { trialSnapshots, TrialVolumes, volumeTitle } from './trial-volumes.js';
import { hasDataOnRoot } from '../oci/image-volumes.js';
import { UpdateGates } from '../ports/update-gates.js';
import { ChangeRunner, isUnknownOutcome } from '../../core/changes/change-runner.js';

const GENERATION = 'volatile.uuid.generation';

interface Attempt {
  readonly trial: Trial;
  /** Set when the new version starts: what a rollback does to the data beside the root disk, as sentences. */
  fateOfData: string;
}

/** Rebuilds a running instance. Its row changes, and its old files are deleted, only after the new version has proved to work. */
@Injectable()
export class RunningRebuild {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(RebuildWriter) private readonly writer: RebuildWriter,
    @Inject(TrialRuns) private readonly runs: TrialRuns,
    @Inject(TrialVolumes) private readonly volumes: TrialVolumes,
    @Inject(UpdateGates) private readonly gates: UpdateGates,
  ) {}

  /** Must be called while holding the instance's lock. The image is unpacked while the old version still runs. */
  write(caller: Caller, plan: RebuildPlan, files: ImageFiles | undefined, signal: AbortSignal, waitSeconds: number): Promise<void> {
    refuseProtectedStart(plan.instance);
    this.requireClosable(plan.instance);
    this.requireWayBack(plan.instance);
    return this.writer.withNewContent(plan, files, signal, async (replace) => {
      signal.throwIfAborted();
      const trial = new Trial(configChanges(plan.instance.config, plan.after.config), plan.after.devices, waitSeconds);
      const attempt = { trial, fateOfData: '' };
      const hasWorked = this.runs.isWell(plan.instance);
      try {
        await this.exchange(caller, plan, attempt, replace, signal).finally(() => this.gates.open(plan.instance));
      } catch (error) {
        // With the wrong files in place, a start could do harm.
        if (error instanceof Fault && error.detail['leftBehind'] !== undefined) throw error;
        const resumed = this.runs.resume(caller, plan.instance);
        const reported = await afterRestart(error, resumed);
        if (reported !== error || this.isCommitted(plan)) throw reported;
        const output = trial.lastOutput && `. Last output of the new version:\n${trial.lastOutput.replace(/^/gm, '  ')}`;
        const problem = hasWorked ? await this.runs.problemOfPrevious(plan.instance) : undefined;
        const verdict = problem === undefined ? 'The previous version runs again' : `The previous version is back, but ${problem}`;
        throw new Fault('internal', `${publicMessageOf(error)}. ${verdict}${attempt.fateOfData}${output}`, EVERYDAY, { cause: error });
      }
      // It may have ended during the commit.
      await this.runs.resume(caller, plan.instance);
    });
  }

  /** @throws Fault `conflict` if a rollback of its volumes could take back confirmed writes */
  private requireClosable(instance: InstanceRecord): void {
    const { volumes } = this.volumes.writtenBy(instance);
    const obstacle = volumes.length === 0 ? undefined : this.gates.obstacleOf(instance);
    if (obstacle !== undefined)
      throw conflict(
        `the instance ${obstacle}, so a rollback could take back what clients write to ${volumes.map(volumeTitle).join(', ')}. Stop the instance, take snapshots, and update it then`,
      );
  }

  /** The plan of a stack judges its services. @throws Fault `conflict` if the old version of an application could start on migrated data */
  private requireWayBack(instance: InstanceRecord): void {
    if (!isApplication(instance.config) || SERVICE_KEY in instance.config) return;
    const titles = this.volumes.writtenBy(instance).uncovered.flatMap(({ title, isExcluded }) => (isExcluded ? [] : title));
    if (titles.length > 0)
      throw conflict(
        `a rollback could not restore ${titles.join(', ')}. Stop the instance, save that data, and update it then. If no version migrates that data, give its disk source.backup=false`,
      );
  }

  private async exchange(
    caller: Caller,
    plan: RebuildPlan,
    attempt: Attempt,
    replace: () => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { instance, after, volume } = plan;
    const { trial } = attempt;
    const generation = after.config[GENERATION] ?? '';
    const records = [{ kind: 'instance-update', volume, generation }] as const;
    const start = async (undo: Undo): Promise<void> => {
      attempt.fateOfData = await this.protectData(instance, generation, signal);
      undo.add('stop the new version', () => this.runs.stop(instance).finally(() => this.runs.end(instance)));
      await this.runs.attempt(caller, instance, trial, signal);
    };
    await this.runs.stop(instance);
    await this.changes.runFor(
      { kind: 'instance', action: 'restore', object: instance, caller },
      [{ records, apply: replace }, { apply: start }],
      async (rows) => {
        await this.commit(caller, plan, trial, rows);
        this.runs.end(instance);
      },
    );
  }

  /** Closes the instance to its clients, and takes the snapshots that a rollback restores. @returns See `Attempt.fateOfData` */
  private async protectData(instance: InstanceRecord, generation: string, signal: AbortSignal): Promise<string> {
    const { volumes, uncovered } = this.volumes.writtenBy(instance);
    const titles = volumes.map(volumeTitle).join(', ');
    const others = uncovered.length === 0 ? '' : `. Not rolled back: ${uncovered.map(({ title }) => title).join(', ')}`;
    if (volumes.length === 0) {
      // The caller has given up the files of the root disk, so a host without a firewall can still update.
      if (hasDataOnRoot(instance)) await Promise.allSettled([this.gates.close(instance)]);
      return others;
    }
    await this.gates.close(instance).catch((error: unknown) => {
      throw faultFrom('could not close the instance to its clients', error);
    });
    await this.volumes.save(volumes, generation, signal).catch(async (error: unknown) => {
      await this.volumes.release(instance, generation);
      throw faultFrom(`could not take snapshots of ${titles}`, error);
    });
    return `. Rolled back with it: ${titles}. What the new version wrote is in the snapshots ${trialSnapshots(generation).rescue}${others}`;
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
