import { Inject, Injectable } from '@nestjs/common';
import { insertInstanceSnapshot, type NewInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import {
  getInstance,
  insertInstance,
  type InstanceRecord,
  patchInstanceConfig,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import { requireNewPlacement } from '../core/placement-rules.js';
import { PowerOperations } from '../lifecycle/power-operations.service.js';
import { PLAIN_START } from '../lifecycle/power-actions.js';
import { snapshotEvent } from '../listing/snapshot-render.js';
import type { NewInstancePlan } from './new-instance-planner.js';
import type { Arrivals } from '../../storage/dependents/dependent-arrivals.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { isLifetimeKey, lifetimeOf } from '@incus/api/instances/lifetime.js';
import { asArrived } from '../core/arriving-state.js';

/** The parts of a creation that depend on the source of the instance. */
export interface InstanceContent {
  /** Oldest first. */
  readonly snapshots: readonly Omit<NewInstanceSnapshot, 'instanceId'>[];
  /** Makes the volume with its snapshots. Calls `made` as soon as the volume exists: any later failure removes it. */
  makeVolume(made: () => void): Promise<void>;
  /** Writes the rows of the volume and its snapshots, in the transaction that writes the instance. */
  insertVolumeRows(tx: Tx): Promise<void>;
  readonly dependents?: Arrivals;
  /** The source of a copy, which features may refuse. */
  readonly copyOf?: InstanceRecord;
}

/**
 * Carries out the plan of a new instance, whatever its source. The volume is made first and the rows last, so the instance exists
 * completely or not at all. A journal record tells the next daemon which volume a crash left behind (decision 2).
 */
@Injectable()
export class NewInstanceWriter {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(PowerOperations) private readonly power: PowerOperations,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @MemberNameOf private readonly memberName: MemberName,
  ) {}

  /** Makes the volume, reserves the NICs' addresses and writes the rows. A failure undoes all of it. */
  async write(caller: Caller, plan: NewInstancePlan, content: InstanceContent): Promise<void> {
    const { instance, volume, nics } = plan;
    if (plan.isArriving) this.reportLifetime(caller, plan);
    if (content.copyOf !== undefined) this.changes.check({ kind: 'instance', action: 'copy', object: content.copyOf, caller });
    return this.volumes.arrivals.run(caller, content.dependents ?? { volumes: [] }, (dependents) =>
      this.changes.run([
        { rows: async (tx) => requireNewPlacement(tx, nics, instance.nodeId) },
        ...dependents,
        {
          records: [{ kind: 'instance-creation', volume }],
          apply: (undo) => content.makeVolume(() => undo.add('remove the volume', () => this.volumes.remove(volume))),
          rows: (tx) => this.insertRows(tx, caller, plan, content),
        },
        { apply: (undo) => this.devices.reserve(nics, undo) },
      ]),
    );
  }

  /** Writes the OVN ports of the new instance. A start also does that. */
  writePorts({ nics }: NewInstancePlan): Promise<void> {
    return this.devices.attach(nics);
  }

  async start(caller: Caller, { volume }: NewInstancePlan, signal: AbortSignal): Promise<void> {
    const instance = await this.store.read((view) => getInstance(view, volume.project, volume.name));
    await this.power.apply(caller, instance, PLAIN_START, signal);
  }

  private reportLifetime(caller: Caller, { instance: { name, config }, lifetime }: NewInstancePlan): void {
    if (lifetimeOf(this.store.readNow(lifetime)) !== undefined)
      caller.warn?.(`Instance "${name}" will be stopped when it reaches lifetime.max of its project`);
    else if (Object.keys(config).some(isLifetimeKey))
      caller.warn?.(`Instance "${name}" arrives without its deadline. Set lifetime.duration to give it one`);
  }

  private async insertRows(
    tx: Tx,
    caller: Caller,
    { instance, volume, lifetime }: NewInstancePlan,
    content: InstanceContent,
  ): Promise<void> {
    const instanceId = await insertInstance(tx, instance);
    patchInstanceConfig(tx, instanceId, lifetime(tx));
    for (const snapshot of content.snapshots) await insertInstanceSnapshot(tx, { ...asArrived(snapshot, instance.type), instanceId });
    await content.insertVolumeRows(tx);
    const context = { type: instance.type, 'storage-pool': volume.pool, location: this.memberName() };
    tx.emit(eventOf(caller, 'instance-created', volume, context));
    for (const { name } of content.snapshots) tx.emit(snapshotEvent(caller, 'instance-snapshot-created', volume, name));
  }
}
