import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { applyTitle } from '@incus/api/server/apply.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Checkpoint } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { hasStatus } from '@incus/client/api-error.js';
import { StoreOf } from '../../../core/store.port.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import { dependencySteps, startStep } from '../kinds/instance-steps.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import { deleteSnapshots, isUp, objectsIn, observe, servicesIn, snapshotName } from './checkpoint-objects.js';
import { isRestored, pendingStepOf, ROLLBACK_STEPS, type RollbackStepName, storeArmed, storeRestored } from './checkpoint-record.js';
import { forAll, rename } from './checkpoint-requests.js';
import { restoreSource } from './stack-history.js';
import type { Mount } from '../../../projects/stacks/workloads.js';
import { CheckpointFreezes } from './checkpoint-freezes.js';
import { CheckpointTasks } from './checkpoint-tasks.js';
import { writableMounts } from './covered-mounts.js';
import { type RescueState, RollbackData } from './rollback-data.js';
import { rollbackReport, uncoveredOf, withProblems } from './rollback-report.js';
import { RollbackStops } from './rollback-stops.js';
import { awaitWorking } from './service-trials.js';
import { hasDataOnRoot } from '../../../instances/oci/image-volumes.js';

export interface RollbackState extends RescueState {
  /** This attempt restores the open checkpoint. Each recovery decides that again. */
  readonly isDecided?: boolean;
  /** See `uncoveredOf`. */
  readonly uncovered?: readonly string[];
  /** See `RollbackData.resumePaths`. */
  readonly acceptsLoss?: boolean;
  /** For people, once the services run again. */
  readonly report?: string;
  /** What is wrong with the services of the version that is back. */
  readonly problems?: readonly string[];
}

type Held = HeldStack<RollbackState>;

type Effect = (run: Run, held: Held, checkpoint: Checkpoint) => Promise<string | void>;

/** The steps that bring a stack back to its open checkpoint. Each is safe to repeat. */
@Injectable()
export class StackRollback {
  private readonly effects: Readonly<Record<RollbackStepName, Effect>> = {
    'stop-services': async (run, held, open) => this.stops.stop(run, held, open, await observe(run, servicesIn(this.store, held))),
    rescue: (run, held, open) => this.data.rescue(run, held, open),
    'delete-added': (run, held, open) => this.deleteAdded(run, held, open),
    'restore-snapshots': (run, held, open) => this.data.restoreSnapshots(run, held, open),
    'restore-paths': (run, held, open) => this.restorePaths(run, held, open),
    'set-aside': (run, held, open) => this.setAside(run, held, open),
    'restore-records': (run, held, open) => this.restoreRecords(run, held, open),
    'resume-writers': (run, held, open) => this.freezes.abandon(run, held, open),
    'start-services': (run, held, open) => this.start(run, held, open),
    discard: (run, held, open) => this.discard(run, held, open),
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(CheckpointTasks) private readonly tasks: CheckpointTasks,
    @Inject(CheckpointFreezes) private readonly freezes: CheckpointFreezes,
    @Inject(RollbackStops) private readonly stops: RollbackStops,
    @Inject(RollbackData) private readonly data: RollbackData,
  ) {}

  /**
   * Comes before the steps. It stops nothing, and throws for what can be foreseen.
   * @param given Undefined: the steps only finish what must not stay as it is.
   */
  async decide(run: Run, held: Held, given: Checkpoint | undefined, { savesRoots }: { readonly savesRoots: boolean }): Promise<void> {
    if (held.workflow.state.isDecided) await held.workflow.save({ isDecided: false });
    if (given === undefined || pendingStepOf(held.record.checkpoints) !== undefined) return;
    await held.holdMembers({ pausesRestarts: true });
    const services = await observe(run, servicesIn(this.store, held));
    // A further attempt needs new snapshots only if a service has run since the last one.
    const rescue = this.stops.affected(given, services).some(isUp) ? undefined : held.workflow.state.rescue;
    const uncovered = held.workflow.state.uncovered ?? uncoveredOf(given, this.mountsIn(held));
    // Clients may have written to the root disk of a service that was not closed.
    const hasOpenRoot = services.some(
      ({ instance }) =>
        given.changed.some(({ id }) => id === instance.id) && hasDataOnRoot(instance) && !given.gate?.names.includes(instance.name),
    );
    await held.workflow.save({ rescue, savesRoots: savesRoots || hasOpenRoot, uncovered });
    await this.data.check(run, held, given);
    run.progress('Rolling back');
    // Services that a later run has added or started run on.
    const later = services.filter((one) => isUp(one) && !given.changed.some(({ id }) => id === one.instance.id));
    await storeArmed(held, { ...given, running: [...new Set([...given.running, ...later.map(({ object }) => object.name)])] });
    await held.workflow.save({ isDecided: true });
  }

  /** Does nothing unless the step is due. @returns After the last step: what the rollback did, for people */
  async take(step: RollbackStepName, run: Run, held: Held): Promise<string | undefined> {
    const { checkpoints } = held.record;
    const first = pendingStepOf(checkpoints) ?? (held.workflow.state.isDecided ? ROLLBACK_STEPS[0] : undefined);
    if (checkpoints.open === undefined || first === undefined) return undefined;
    if (ROLLBACK_STEPS.indexOf(step) < ROLLBACK_STEPS.indexOf(first)) return undefined;
    return (await this.effects[step](run, held, checkpoints.open)) ?? undefined;
  }

  /** Before a new command: takes the steps that an interrupted workflow has left, unless they need a decision. */
  async clearAway(run: Run, given: HeldStack, { acceptsLoss = false } = {}): Promise<void> {
    const held = given as Held;
    if (pendingStepOf(held.record.checkpoints) === undefined) return;
    await held.workflow.save({ acceptsLoss });
    for (const step of ROLLBACK_STEPS) {
      const report = await this.take(step, run, held);
      if (report !== undefined) run.note(report);
    }
    // A later rollback in this workflow has a rescue and a report of its own.
    await held.workflow.save({ acceptsLoss: false, rescue: undefined, rescueDirectory: undefined, report: undefined, problems: undefined });
  }

  private async deleteAdded(run: Run, held: Held, { added }: Checkpoint): Promise<void> {
    for (const { object } of servicesIn(this.store, held).filter((one) => added.includes(one.object.name)))
      await run.finalSteps.take({ type: 'send', method: 'DELETE', url: objectUrl(object) });
  }

  private async restorePaths(run: Run, held: Held, checkpoint: Checkpoint): Promise<void> {
    if (held.workflow.state.isDecided) return this.data.restorePaths(held, checkpoint);
    await held.holdMembers({ pausesRestarts: true });
    const report = await this.data.resumePaths(run, held, checkpoint, held.workflow.state.acceptsLoss === true);
    await held.workflow.save({ report });
  }

  /** The services are back on their root disks. A later update would attach these volumes with the data of this one. */
  private async setAside(run: Run, held: Held, { addedVolumes }: Checkpoint): Promise<void> {
    const suffix = held.workflow.state.rescue ?? snapshotName('rolled-back', run);
    for (const volume of objectsIn(this.store, held).filter((one) => addedVolumes.some((other) => objectUrl(other) === objectUrl(one)))) {
      await rename(run, volume, `${volume.name}-${suffix}`);
      run.note(`The new ${applyTitle(volume)} is now ${quote(`${volume.name}-${suffix}`)}. Delete it when you no longer need it`);
    }
  }

  private async restoreRecords(run: Run, held: Held, checkpoint: Checkpoint): Promise<void> {
    const { running, added } = checkpoint;
    const { uncovered = [], report } = held.workflow.state;
    const names = servicesIn(this.store, held).map(({ object }) => object.name);
    const missing = running.filter((name) => !added.includes(name) && !names.includes(name));
    const outcome = { mounts: this.mountsIn(held), uncovered, missing, rescues: this.data.rescuesOf(held, checkpoint) };
    await held.workflow.save({ report: report ?? rollbackReport(held.record, checkpoint, outcome) });
    if (checkpoint.isDataOnly !== true) await restoreSource(run, held, checkpoint.revision);
    await storeRestored(held, checkpoint);
  }

  /** A service that fails does not keep the others down. Those that worked before the update must work again. */
  private async start(run: Run, held: Held, checkpoint: Checkpoint): Promise<void> {
    const hasRestored = isRestored(held.record.checkpoints);
    if (hasRestored) await held.holdMembers({ pausesRestarts: false });
    const running = checkpoint.running.filter((name) => hasRestored || checkpoint.stopped?.includes(name));
    const services = servicesIn(this.store, held).filter((one) => running.includes(one.object.name));
    const problems = new Map<string, string>();
    const noting = (name: string, work: Promise<unknown>): Promise<unknown> =>
      work.catch((error: unknown) => {
        // This daemon stops, or the member of the service is away. A recovery starts it.
        if (hasStatus(error, 503)) throw error;
        problems.set(name, `After the rollback, ${name} has a problem: ${messageOf(error)}`);
      });
    for (const { object } of services) {
      const steps = dependencySteps({ ...object, depends_on: object.depends_on.filter((name) => running.includes(name)) });
      // The check below reports a dependency that fails.
      for (const step of steps) await Promise.allSettled([run.finalSteps.take(step)]);
      await noting(object.name, run.finalSteps.take(startStep(object)));
    }
    if (hasRestored) run.progress('Checking the previous version');
    const { working = running } = checkpoint;
    const checked = services.filter(({ object }) => hasRestored && working.includes(object.name) && !problems.has(object.name));
    await forAll(checked, (service) => noting(service.object.name, awaitWorking(run, run.finalSteps, service)));
    if (problems.size > 0) await held.workflow.save({ problems: [...problems.values()] });
  }

  private async discard(run: Run, held: Held, checkpoint: Checkpoint): Promise<string | undefined> {
    const { last, rest: former } = held.record.checkpoints;
    const hasRestored = isRestored(held.record.checkpoints);
    const rest = hasRestored ? restOf(checkpoint) : undefined;
    if (!hasRestored) await this.tasks.cleanUp('release', run, held, checkpoint);
    if (rest === undefined) await this.tasks.discard(run, held, checkpoint);
    else await deleteSnapshots(this.store, run, held, { ...checkpoint, volumes: [] });
    if (rest !== undefined && former !== undefined) await this.tasks.discard(run, held, former);
    await held.update({ checkpoints: { last, rest: rest ?? former } });
    const { report, problems = [] } = held.workflow.state;
    return withProblems(report, problems);
  }

  private mountsIn(held: HeldStack): Mount[] {
    const instances = servicesIn(this.store, held).map(({ instance }) => instance);
    return this.store.readNow((view) => writableMounts(view, instances));
  }
}

/** It has the restored data too, because all data must be of one instant. @returns Undefined if the rollback has kept nothing. */
function restOf({ keeps, snapshot, createdAt, volumes, stopped, member, hostPaths, instantMs }: Checkpoint): Checkpoint | undefined {
  const hasKept = volumes.some(({ id }) => keeps?.volumes.includes(id)) || hostPaths?.some(({ source }) => keeps?.sources.includes(source));
  if (!hasKept) return undefined;
  const data = { snapshot, createdAt, volumes, stopped, member, hostPaths, instantMs };
  return { ...data, isDataOnly: true, changed: [], added: [], addedVolumes: [], running: [], written: {} };
}
