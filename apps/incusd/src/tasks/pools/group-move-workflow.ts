import { Inject, Injectable } from '@nestjs/common';
import { dependentDisks } from '@incus/api/devices/devices.js';
import { findInstanceById, type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Store } from '@incus/db/store/store.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { StepRouter } from '../../cluster/evacuation/step-router.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import type { Workflow, WorkflowKind } from '../../core/workflows/workflow-kind.js';
import { Workflows } from '../../core/workflows/workflows.js';
import { rootDisk } from '../../instances/core/device-selectors.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { hostShutdownMs } from '../../instances/lifecycle/power-actions.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import { idsOf } from '../../projects/stacks/workload-groups.js';
import { onMember } from '../core/task.js';
import { type MoveGroup, usersOf } from './pool-content.js';
import { unpinRoot } from './root-disks.js';

export interface PoolMove {
  readonly from: string;
  readonly to: string;
  /** Its only instance is a VM whose disk moves while it runs. */
  readonly isLive: boolean;
}

/** The lists have IDs. */
interface State extends PoolMove {
  readonly instances: readonly number[];
  readonly roots: readonly number[];
  readonly volumes: readonly number[];
  /** Those that ran, and are started again. */
  readonly stopped: readonly number[];
  /** Also those that wait for a restart, or for the restore of their member. */
  readonly meantToRun: readonly number[];
}

type Moving = Workflow<State, Run>;

const poolOf = ({ expandedDevices }: InstanceRecord): string | undefined => rootDisk(expandedDevices)[1]['pool'];

const setLastPower = (workflow: Moving, power: 'RUNNING' | 'STOPPED'): Promise<void> =>
  workflow.transaction((tx) => {
    for (const id of workflow.state.meantToRun)
      if (findInstanceById(tx, id) !== undefined) patchInstanceConfig(tx, id, { 'volatile.last_state.power': power });
  });

/** Stops a group, moves its data to a different pool, and starts it again, also after a failure or a crash. What has moved stays moved. */
@Injectable()
export class GroupMoveWorkflow {
  readonly kind: WorkflowKind<State, Run, undefined> = {
    name: 'pool-move',
    recoveryTitle: 'Starting instances after an interrupted move to a different pool',
    advice: 'Start the instances, and repeat "incus storage empty"',
    recoveryContext: (daemon, operation) => this.runs.runOf(daemon, operation),
    steps: [
      { name: 'stop', isTemporary: true, do: (workflow) => this.stop(workflow), undo: (workflow) => this.finish(workflow) },
      // First, because dependent volumes go with their root disk.
      { name: 'move-roots', do: (workflow) => this.moveRoots(workflow) },
      { name: 'move-volumes', isTemporary: true, do: (workflow) => this.moveVolumes(workflow), undo: (workflow) => this.release(workflow) },
    ],
  };

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(StepRouter) private readonly steps: StepRouter,
    @Inject(MovableInstances) private readonly movable: MovableInstances,
  ) {}

  run(run: Run, { instances, roots, volumes }: MoveGroup, move: PoolMove): Promise<void> {
    return this.workflows.run(this.kind, {
      project: DEFAULT_PROJECT,
      signal: run.caller.signal,
      objects: () => [
        ...instances.map(({ id }) => ({ type: 'instance', id }) as const),
        ...volumes.map(({ id }) => ({ type: 'volume', id }) as const),
      ],
      onWait: () => run.progress('Waiting for a different run'),
      state: { ...move, instances: idsOf(instances), roots: idsOf(roots), volumes: idsOf(volumes), stopped: [], meantToRun: [] },
      context: run,
      request: undefined,
    });
  }

  private async stop(workflow: Moving): Promise<void> {
    const { context: run, state } = workflow;
    if (state.isLive) return;
    await workflow.hold([], { pausesRestarts: true });
    const instances = await this.find(state.instances);
    const running = await this.movable.running(instances);
    const meantToRun = idsOf(instances.filter((one) => running.has(one.id) || isMeantToRun(one)));
    await workflow.save({ stopped: state.instances.filter((id) => running.has(id)), meantToRun });
    for (const instance of instances.filter(({ id }) => running.has(id)).toReversed())
      await this.steps.carryOut(run.caller, instance.id, { kind: 'stop', graceMs: hostShutdownMs(instance) }, run.caller.signal);
  }

  private async moveRoots({ context: run, state: { from, to, roots, isLive } }: Moving): Promise<void> {
    for (const instance of await this.find(roots)) {
      if (poolOf(instance) !== from) continue;
      // A move would take these to the new pool too.
      const staying = Object.fromEntries(dependentDisks(instance.devices).filter(([, disk]) => disk['pool'] !== from));
      const body = { name: instance.name, migration: true, pool: to, live: isLive, Devices: staying };
      await run.steps.take({ type: 'send', method: 'POST', url: link(instance.project, 'instances', instance.name), body });
    }
  }

  private async moveVolumes(workflow: Moving): Promise<void> {
    const run = workflow.context;
    const { from, to, volumes } = workflow.state;
    // A volume counts as in use while an instance is meant to run.
    if (volumes.length > 0) await setLastPower(workflow, 'STOPPED');
    for (const id of volumes) {
      const volume = await this.store.read((view) => findVolumeById(view, id));
      if (volume?.pool !== from) continue;
      const url = link(volume.project, 'storage-pools', from, 'volumes', 'custom', volume.name);
      // A volume that leaves a shared pool belongs on the member of its users.
      const [user] = await this.store.read((view) => (sharedDriverOf(view, from) === undefined ? [] : usersOf(view, volume)));
      const member = this.thisMember.isClustered ? (user ?? volume).location : '';
      await run.steps.take({ type: 'send', method: 'POST', url: onMember(url, member), body: { name: volume.name, pool: to } });
    }
  }

  private async release(workflow: Moving): Promise<void> {
    if (workflow.state.volumes.length > 0) await setLastPower(workflow, 'RUNNING');
  }

  private async finish({ context: run, state }: Moving): Promise<void> {
    try {
      // A cancel must not leave them stopped.
      await this.steps.resume(run.caller, await this.find(state.stopped), new AbortController().signal);
    } finally {
      // No later plan finds an instance that has moved.
      for (const instance of await this.find(state.roots)) if (poolOf(instance) === state.to) await unpinRoot(run, instance);
    }
  }

  private find(ids: readonly number[]): Promise<InstanceRecord[]> {
    return this.store.read((view) => ids.flatMap((id) => findInstanceById(view, id) ?? []));
  }
}
