import { Injectable } from '@nestjs/common';
import { conflict, messageOf } from '@incus/base/fault.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { type ApplyObject, type ApplyPlan, applyTitle } from '@incus/api/server/apply.js';
import type { Checkpoint, Kept } from '@incus/db/repositories/projects/applied-sets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../clock.js';
import { StoreOf } from '../../store.port.js';
import { markPrefix, objectUrl } from '../core/object-names.js';
import { objectsOfSets } from '../core/set-objects.js';
import { completionStep, healthStep, startSteps, stopStep, trialStep } from '../kinds/instance-steps.js';
import type { HeldSet } from '../run/set-locks.js';
import type { Run } from '../run/set-runs.js';
import { deleteSnapshot, forAll, freeze, requireSnapshot, restoreSnapshot, stateOf, takeSnapshot, thaw } from './checkpoint-requests.js';
import { type Service, servicesOf } from './stack-services.js';
import type { UpdateScope } from './update-scope.js';

interface Update {
  readonly scope: UpdateScope;
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  /** What the set had written. */
  readonly before: Checkpoint['written'];
}

/** Such as `before-update-20260130-142501-7f3a`. */
const snapshotName = (start: string, { operation }: Run): string =>
  `${start}-${clock.timestamp().slice(0, 19).replace(/[-:]/g, '').replace('T', '-')}-${operation.id.slice(0, 4)}`;

/** Updates a stack whole or not at all, with its data (decision 83). Call each method with the lock of the stack. */
@Injectable()
export class StackUpdates {
  constructor(@StoreOf private readonly store: Store) {}

  /** @throws Error that says what became of the stack */
  async carryOut(run: Run, held: HeldSet, update: Update): Promise<void> {
    const { prepare = [], changes } = update.plan;
    const firstDeletion = changes.findLastIndex(({ action }) => action !== 'delete') + 1;
    const { checkpoint, working } = await this.takeCheckpoint(run, held, update);
    try {
      await run.steps.prepare(prepare);
      for (const change of changes.slice(0, firstDeletion)) {
        run.progress(`Updating ${applyTitle(change)}`);
        await run.steps.carryOut(change);
      }
      run.progress('Waiting for the services');
      await forAll(update.objects, (object) => this.verify(run, update.plan, object, working));
    } catch (error) {
      const outcome = await this.rollBack(run, held, checkpoint).catch(
        (cause: unknown) => `The rollback failed too: ${messageOf(cause)}. Fix the cause, and run "incus stack rollback"`,
      );
      throw new Error(`${messageOf(error).trimEnd()}\n${outcome}`, { cause: error });
    }
    for (const change of changes.slice(0, firstDeletion)) run.made(change);
    await this.close(run, held, { isOutdated: false });
    await run.steps.follow({ changes: changes.slice(firstDeletion) }, run.made);
  }

  /** @returns What it did, for people. @throws Before it stops anything if a snapshot is missing */
  async rollBack(run: Run, held: HeldSet, checkpoint: Checkpoint): Promise<string> {
    const { snapshot, added, running, written } = checkpoint;
    const [volumes, changed] = [this.required(held, checkpoint.volumes), this.present(held, checkpoint.changed)];
    await forAll([...volumes, ...changed], (one) =>
      requireSnapshot(run, one, snapshot).catch((error: unknown) => {
        throw new Error(`Cannot read snapshot ${snapshot} of ${applyTitle(one)}: ${messageOf(error)}`, { cause: error });
      }),
    );
    run.progress('Rolling back');
    const { last } = held.record.checkpoints;
    // From here on the stack is neither version, which a crash must not hide.
    await held.update({ checkpoints: { last: last?.snapshot === snapshot ? undefined : last, open: { ...checkpoint, isComplete: true } } });
    const services = this.services(held);
    for (const { object, instance } of services.toReversed()) await run.finalSteps.take(stopStep(object, instance));
    const saved = snapshotName('rolled-back', run);
    await forAll(volumes, (one) => takeSnapshot(run, one, saved));
    for (const { object } of services.filter((one) => added.includes(one.object.name)))
      await run.finalSteps.take({ type: 'send', method: 'DELETE', url: objectUrl(object) });
    await forAll([...volumes, ...changed], (one) => restoreSnapshot(run, one, snapshot));
    await held.update({ written, checkpoints: { last: held.record.checkpoints.last } });
    const failures = await this.start(
      run,
      this.services(held).filter(({ object }) => running.includes(object.name)),
    );
    await this.deleteSnapshots(run, held, checkpoint);
    const kept = volumes.length === 0 ? '' : ` What its volumes had since is in their snapshot ${saved}.`;
    const outcome = `The stack is back as it was at ${checkpoint.createdAt}.${kept}`;
    if (failures.length > 0) run.note(`These services did not start again: ${failures.join('; ')}`);
    return outcome;
  }

  /** Removes a checkpoint that was never completed. */
  async clearAway(run: Run, held: HeldSet): Promise<void> {
    const { open, last } = held.record.checkpoints;
    if (open?.isComplete !== false) return;
    await forAll(
      this.services(held).filter(({ object }) => open.running.includes(object.name)),
      ({ object }) => thaw(run, object),
    );
    await this.deleteSnapshots(run, held, open);
    await held.update({ checkpoints: { last } });
  }

  /**
   * After a run that has succeeded: its checkpoint, or that of an interrupted one, replaces the last.
   * @param isOutdated The run has updated services without a checkpoint, so no earlier one restores them all.
   */
  async close(run: Run, held: HeldSet, { isOutdated }: { readonly isOutdated: boolean }): Promise<void> {
    const { open, last } = held.record.checkpoints;
    const kept = isOutdated ? undefined : (open ?? last);
    if (open === undefined && kept === last) return;
    await held.update({ checkpoints: { last: kept } });
    for (const one of [open, last]) if (one !== undefined && one !== kept) await this.deleteSnapshots(run, held, one);
  }

  /** @returns Also the names of the services that work. */
  private async takeCheckpoint(
    run: Run,
    held: HeldSet,
    { scope, plan, before }: Update,
  ): Promise<{ checkpoint: Checkpoint; working: string[] }> {
    await this.close(run, held, { isOutdated: false });
    const services = await Promise.all(this.services(held).map(async (one) => ({ ...one, state: await stateOf(run, one.object) })));
    const up = services.filter(
      ({ object, instance, state }) => (state.status !== 'Stopped' || isBetweenRestarts(instance.config)) && object.state !== 'once',
    );
    const checkpoint = {
      ...{ snapshot: snapshotName('before-update', run), createdAt: clock.timestamp(), volumes: scope.volumes, changed: scope.changed },
      added: plan.changes.flatMap(({ kind, action, name }) => (kind === 'instance' && action === 'create' ? [name] : [])),
      ...{ running: up.map(({ object }) => object.name), written: before },
    };
    const { last } = held.record.checkpoints;
    await held.update({ checkpoints: { last, open: { ...checkpoint, isComplete: false } } });
    run.progress('Taking snapshots');
    try {
      await forAll(scope.changed, (one) => takeSnapshot(run, one, checkpoint.snapshot));
      // The snapshot of a single volume would be no instant either on a pool that copies it.
      const paused = scope.volumes.length === 0 ? [] : services.filter(({ state }) => ['Running', 'Ready'].includes(state.status));
      try {
        await forAll(paused, ({ object }) => freeze(run, object));
        await forAll(scope.volumes, (one) => takeSnapshot(run, one, checkpoint.snapshot));
      } finally {
        await forAll(paused, ({ object }) => thaw(run, object));
      }
    } catch (error) {
      await this.clearAway(run, held);
      throw new Error(`Nothing was changed. Failed to take the snapshots before the update: ${messageOf(error)}`, { cause: error });
    }
    await held.update({ checkpoints: { last, open: { ...checkpoint, isComplete: true } } });
    const working = up.filter(({ state }) => ['Running', 'Ready'].includes(state.status) && state.x_health?.status !== 'unhealthy');
    return { checkpoint, working: working.map(({ object }) => object.name) };
  }

  /** A service that was unwell before, and has not changed, says nothing about the update. */
  private async verify(run: Run, { changes }: ApplyPlan, object: ApplyObject, working: readonly string[]): Promise<void> {
    if (object.kind !== 'instance') return;
    const hasStarted = changes.some((one) => objectUrl(one) === objectUrl(object) && one.steps.some(({ type }) => type === 'start'));
    if (hasStarted) await run.steps.take(object.state === 'once' ? completionStep(object) : trialStep(object));
    else if (working.includes(object.name) && object.state === 'running') await run.steps.take(healthStep(object));
  }

  /** One that fails does not keep the others down. @returns The failures */
  private async start(run: Run, services: readonly Service[]): Promise<string[]> {
    const failures: string[] = [];
    const names = services.map(({ object }) => object.name);
    for (const { object } of services)
      for (const step of startSteps({ ...object, depends_on: object.depends_on.filter((name) => names.includes(name)) }))
        await run.finalSteps.take(step).catch((error: unknown) => failures.push(`${object.name}: ${messageOf(error)}`));
    return failures;
  }

  private async deleteSnapshots(run: Run, held: HeldSet, { snapshot, volumes, changed }: Checkpoint): Promise<void> {
    await forAll(this.present(held, [...volumes, ...changed]), (one) =>
      deleteSnapshot(run, one, snapshot).catch((error: unknown) =>
        run.note(`Snapshot ${snapshot} of ${applyTitle(one)} is no longer needed, but was not deleted: ${messageOf(error)}`),
      ),
    );
  }

  private services({ record: { project, name, written } }: HeldSet): Service[] {
    return this.store.readNow((view) => servicesOf(view, project, name, written));
  }

  /** Those that the stack still has, each on its present member. */
  private present({ record }: HeldSet, kept: readonly Kept[]): Kept[] {
    const own = this.store.readNow((view) => objectsOfSets(view, markPrefix(record.project, record.name), ['volume', 'instance']));
    return kept.flatMap((one) =>
      own.filter(({ kind, id }) => kind === one.kind && id === one.id).map(({ location }) => ({ ...one, location })),
    );
  }

  /** A volume that is left out would not match the others. @throws Fault `conflict` */
  private required(held: HeldSet, volumes: readonly Kept[]): Kept[] {
    const present = this.present(held, volumes);
    const gone = volumes.find(({ id }) => !present.some((one) => one.id === id));
    if (gone !== undefined) throw conflict(`Cannot roll back: ${applyTitle(gone)} was deleted or renamed since the update`);
    return present;
  }
}
