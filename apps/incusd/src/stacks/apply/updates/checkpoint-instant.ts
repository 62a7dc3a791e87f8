import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { ApplyName, ApplyObject, ApplyPlan } from '@incus/api/server/apply.js';
import type { Checkpoint, Gate } from '@incus/db/repositories/stacks/stacks.repository.js';
import { latestRevisionOf } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import { StoreOf } from '../../../core/store.port.js';
import type { HeldStack } from '../../../projects/stacks/held-stack.js';
import { nameOf, objectUrl } from '../../../projects/stacks/object-names.js';
import type { Run } from '../../../projects/stacks/stack-operations.js';
import type { Service } from '../../../projects/stacks/stack-services.js';
import { stopStep } from '../kinds/instance-steps.js';
import { hasCompleted, isRunning, isUp, type Observed, observe, servicesIn, snapshotName } from './checkpoint-objects.js';
import { CheckpointFreezes, membersOf } from './checkpoint-freezes.js';
import { storeIncomplete } from './checkpoint-record.js';
import { forAll, takeSnapshot } from './checkpoint-requests.js';
import { CheckpointTasks } from './checkpoint-tasks.js';
import { memberOf, restoredPart, touches, writableMounts } from './covered-mounts.js';
import { isStoppedBy, savesAtStop, withFollowers } from './stopped-services.js';
import { startedBy } from './rollback-choice.js';
import { startRestarted } from './service-trials.js';
import type { UpdateScope } from './update-scope.js';
import { forwardsOf } from '../../../projects/stacks/forward-rule.js';

export interface Update {
  readonly scope: UpdateScope;
  readonly plan: ApplyPlan;
  readonly objects: readonly ApplyObject[];
  /** See `ApplyRunPost.stopped`. */
  readonly stopped: readonly string[];
  /** See `ApplyPost.no_rollback`. */
  readonly keepsFailure: boolean;
  /** What the set had written. */
  readonly before: Checkpoint['written'];
}

/** A checkpoint while it is taken. The services are in the order in which they start. */
export interface Capture {
  checkpoint: Checkpoint;
  /** See `ApplyPost.no_rollback`. */
  readonly keepsFailure: boolean;
  /** The names of the services that worked before it. */
  readonly working: readonly string[];
  /** They stay stopped: the plan stops them anyway, or they are `waiting`. */
  readonly stopped: readonly Observed[];
  /** See `RollbackChoice.waiting`. */
  readonly waiting: readonly Observed[];
  /** See `RollbackChoice.gate`. */
  readonly gate: Gate | undefined;
  /** The names of the services that the plan starts. */
  readonly started: readonly string[];
  /** See `RollbackChoice.restarting`; with those that save only when they stop, and their followers. Each leaves the list at its start. */
  restarted: readonly Observed[];
  /** They are frozen if they still run. */
  writers: readonly Observed[];
}

type CaptureStep = (run: Run, held: HeldStack, capture: Capture) => Promise<void>;

/** Captures the data of a stack at one instant (decision 100). After a failure, the last steps of a rollback resume the services. */
@Injectable()
export class CheckpointInstant {
  /** By their names, in their order. */
  readonly steps: Readonly<Record<string, CaptureStep>> = {
    record: (_, held, { checkpoint }) => storeIncomplete(held, checkpoint),
    draft: (run, held, capture) => this.draft(run, held, capture),
    stop: (run, _, { stopped }) => stopAll(run, stopped),
    'close-gate': (run, held, capture) => this.closeGate(run, held, capture),
    'snapshot-roots': (run, _, { checkpoint }) => forAll(checkpoint.changed, (one) => takeSnapshot(run, one, checkpoint.snapshot)),
    'stop-stores': (run, _, { restarted }) => stopAll(run, restarted),
    freeze: (run, held, capture) => this.freeze(run, held, capture),
    'snapshot-volumes': (run, _, { checkpoint }) => snapshotVolumes(run, checkpoint),
    'copy-paths': (_, held, capture) => this.copyPaths(held, capture),
    thaw: (_, held, { checkpoint, writers }) => this.freezes.thaw(held, checkpoint, writers),
    'start-stores': (run, _, capture) => startRestarted(run, capture, capture.started),
    'sync-copies': (_, held, { checkpoint }) => this.tasks.run('release', held, checkpoint),
  };

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(CheckpointTasks) private readonly tasks: CheckpointTasks,
    @Inject(CheckpointFreezes) private readonly freezes: CheckpointFreezes,
  ) {}

  /** Looks at the services and the host paths. It changes nothing. */
  async prepare(run: Run, held: HeldStack, update: Update): Promise<Capture> {
    const { plan, objects, scope, keepsFailure } = update;
    const services = await observe(run, servicesIn(this.store, held));
    const located = await this.withHostPaths(run, held, this.outline(run, held, update, services), services, scope.hostPaths);
    const clients = services.filter((one) => isUp(one) && scope.waiting.includes(one.object.name));
    const waiting = clients.filter(
      ({ object }) => !plan.changes.some((one) => one.action === 'delete' && objectUrl(one) === objectUrl(object)),
    );
    const stopped = services.filter((one) => isStoppedBy(plan, one.instance) || clients.includes(one));
    const others = services.filter((one) => !stopped.includes(one));
    const writers = others.filter((one) => this.writesTo(located, one));
    const stores = others.filter(
      (one) => scope.restarting.includes(one.object.name) || (writers.includes(one) && savesAtStop(one.instance, objects)),
    );
    const restarted = withFollowers(stores, others.filter(isRunning));
    const working = namesOf(services.filter((one) => isUp(one) && isRunning(one) && one.state.x_health?.status !== 'unhealthy'));
    const checkpoint = { ...located, working, stopped: [...(located.stopped ?? []), ...namesOf([...stopped, ...restarted])] };
    return { checkpoint, keepsFailure, working, stopped, waiting, gate: scope.gate, started: startedBy(plan.changes), restarted, writers };
  }

  private outline(run: Run, held: HeldStack, { scope, plan, objects, before, stopped }: Update, services: readonly Observed[]): Checkpoint {
    const stoppedByClient = services.filter((one) => stopped.includes(one.object.name) && !isUp(one) && one.object.state !== 'once');
    const changed = objects.filter((one) => scope.changed.some((other) => objectUrl(other) === objectUrl(one)));
    return {
      snapshot: snapshotName('before-update', run),
      createdAt: clock.timestamp(),
      volumes: scope.volumes,
      changed: scope.changed,
      keeps: scope.keeps,
      added: plan.changes.flatMap(({ kind, action, name }) => (kind === 'instance' && action === 'create' ? [name] : [])),
      addedVolumes: newVolumesOf(changed, plan),
      running: namesOf([...services.filter(isUp), ...stoppedByClient]),
      stopped: namesOf(stoppedByClient),
      completed: services.filter(hasCompleted).map(({ instance }) => instance.id),
      written: before,
      forwards: this.store.readNow((view) => services.flatMap(({ instance }) => forwardsOf(view, instance))),
      revision: this.store.readNow((view) => latestRevisionOf(view, held.record.id)),
    };
  }

  private async withHostPaths(
    run: Run,
    held: HeldStack,
    outline: Checkpoint,
    services: readonly Service[],
    paths: readonly string[],
  ): Promise<Checkpoint> {
    if (services.length === 0) return outline;
    const located = { ...outline, member: memberOf(services.map(({ instance }) => instance)) };
    const examined = (await this.tasks.run('examine', held, located, { paths })) ?? [];
    for (const { source, obstacle } of examined)
      if (obstacle !== undefined) run.note(`A rollback does not cover host path ${source}, because ${obstacle}`);
    return { ...located, hostPaths: examined.filter(({ obstacle }) => obstacle === undefined) };
  }

  private writesTo(checkpoint: Checkpoint, { instance }: Service): boolean {
    return this.store.readNow((view) => writableMounts(view, [instance])).some((mount) => touches(checkpoint, mount));
  }

  private async draft(run: Run, held: HeldStack, { checkpoint, keepsFailure }: Capture): Promise<void> {
    const wayBack = keepsFailure ? {} : { restored: restoredPart(checkpoint).volumes.map(({ id }) => id) };
    const { signal } = run.caller;
    const cancel = (): void => void this.tasks.cleanUp('release', run, held, checkpoint);
    signal.addEventListener('abort', cancel);
    await this.tasks.run('draft', held, checkpoint, wayBack).finally(() => signal.removeEventListener('abort', cancel));
  }

  /** After the stops, which let open requests end. If the gate does not close, the rollback keeps all data. */
  private async closeGate(run: Run, held: HeldStack, capture: Capture): Promise<void> {
    const { checkpoint, gate } = capture;
    if (gate === undefined) return;
    capture.checkpoint = { ...checkpoint, gate };
    await storeIncomplete(held, capture.checkpoint);
    try {
      await forAll(membersOf(servicesIn(this.store, held)), (member) => this.tasks.run('confirmGate', held, { ...checkpoint, member }));
    } catch (error) {
      run.note(`A rollback restores no data, because the services cannot be closed to their clients: ${messageOf(error)}`);
      const keeps = { volumes: checkpoint.volumes.map(({ id }) => id), sources: (checkpoint.hostPaths ?? []).map(({ source }) => source) };
      capture.checkpoint = { ...checkpoint, keeps };
      await storeIncomplete(held, capture.checkpoint);
    }
  }

  private async freeze(run: Run, held: HeldStack, capture: Capture): Promise<void> {
    capture.checkpoint = { ...capture.checkpoint, createdAt: clock.timestamp() };
    capture.writers = (await observe(run, capture.writers)).filter(isRunning);
    await this.freezes.freeze(held, capture.checkpoint, capture.writers);
  }

  private async copyPaths(held: HeldStack, capture: Capture): Promise<void> {
    capture.checkpoint = { ...capture.checkpoint, instantMs: await this.tasks.run('copy', held, capture.checkpoint) };
  }
}

const namesOf = (services: readonly Service[]): string[] => services.map(({ object }) => object.name);

async function stopAll(run: Run, services: readonly Service[]): Promise<void> {
  for (const { object, instance } of services.toReversed()) await run.steps.take(stopStep(object, instance));
}

/** One by one, because each takes the locks of its writers. */
async function snapshotVolumes(run: Run, { volumes, snapshot }: Checkpoint): Promise<void> {
  for (const volume of volumes) await takeSnapshot(run, volume, snapshot);
}

function newVolumesOf(services: readonly ApplyObject[], { changes }: ApplyPlan): ApplyName[] {
  const disks = services.flatMap(({ devices }) => Object.values(devices));
  const isAttached = ({ pool, name }: ApplyName): boolean =>
    disks.some((disk) => disk['pool'] === pool && disk['source']?.split('/')[0] === name);
  return changes.filter((one) => one.kind === 'volume' && one.action === 'create' && isAttached(one)).map(nameOf);
}
