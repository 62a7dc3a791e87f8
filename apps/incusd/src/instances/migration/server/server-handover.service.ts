import { randomUUID } from 'node:crypto';
import { joinedStreams } from '@incus/drivers/host/joined-streams.js';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import {
  findInstance,
  getInstance,
  type InstanceRecord,
  patchInstanceConfig,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { LiveConnect } from '@incus/drivers/instance/capabilities/live-migration.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import { MEMORY } from '@incus/drivers/instance/qemu/migration/live-transfer.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { Caller } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import type { MigrationLink } from '../../../storage/migration/migration-link.js';
import { EphemeralRemover } from '../../core/ephemeral-remover.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import type { NewInstancePlan } from '../../create/new-instance-planner.js';
import { type MoveEnd, MoveEnds, NOT_OURS, moveEnd } from '../ends/move-ends.js';
import { InstanceStartService } from '../../lifecycle/instance-start.service.js';
import { StopRecords } from '../../lifecycle/stop-records.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { liveStream } from '../live/live-connections.js';
import { LiveMoves } from '../live/live-moves.service.js';
import type { RootVolume } from '../../../core/changes/records.js';

/**
 * Both ends of the live migration of a VM between servers that share no database. On the control connection:
 *
 * 1. The target says that it has everything. The VM is paused at both ends.
 * 2. The source records that the VM is no longer its own, and releases it. Until then every failure resumes it at the source.
 * 3. The target resumes the VM and says so, or ends its QEMU and reports the failure.
 *
 * After 2 the source resumes only on that report: without one the VM may run at the target. The target never resumes without 2.
 */
@Injectable()
export class ServerHandover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(StopRecords) private readonly stopRecords: StopRecords,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @Inject(MoveEnds) private readonly ends: MoveEnds,
    @EphemeralRemover private readonly remover: EphemeralRemover,
  ) {
    ends.giveUp = (end) => this.giveUp(end);
  }

  /**
   * Sends disk and memory, after the rest of the volume. Must be called while holding the instance's lock. On success the VM
   * is stopped here.
   * @param arrived Settles with the target's first report.
   */
  async send(
    instance: InstanceRecord,
    peer: MigrationLink,
    arrived: Promise<void>,
    { signal, onProgress }: { readonly signal: AbortSignal; readonly onProgress: (bytes: number) => void },
  ): Promise<void> {
    const own = moveEnd('departure', this.specs.volumeOf(instance), randomUUID());
    let end = own;
    await this.ends.begin(end);
    try {
      await this.live.sendOver(instance, connectionsOf(peer), { isShared: false, signal: untilFailure(arrived, signal), onProgress });
      await arrived;
      peer.requireOpen();
      end = await this.ends.replace(end, notOurs(instance));
      peer.sendOutcome(undefined);
      const { success, message } = await peer.report().catch((cause: unknown) => {
        throw unconfirmed(instance, cause);
      });
      if (success) return;
      end = await this.ends.replace(end, own.token);
      throw new Fault('unavailable', message);
    } finally {
      await this.ends.conclude(end);
    }
  }

  /**
   * On failure nothing of the VM is left here.
   * @param create Makes the instance with a blank disk. `released` settles with the source's next report.
   */
  async receive(
    caller: Caller,
    { volume, instance }: NewInstancePlan,
    peer: MigrationLink,
    create: () => Promise<{ readonly released: Promise<void> }>,
    cancelled: AbortSignal,
  ): Promise<void> {
    let end = moveEnd('arrival', volume, notOurs(instance));
    await this.ends.begin(end);
    const { released } = await create().catch(async (error: unknown) => {
      await this.ends.conclude(end);
      throw error;
    });
    const record = this.store.readNow((view) => getInstance(view, volume.project, volume.name));
    const signal = untilFailure(released, cancelled);
    const arrive = async (spec: InstanceSpec): Promise<InstanceHandle> => {
      const resume = await this.live.load(record, spec, connectionsOf(peer), signal);
      peer.sendOutcome(undefined);
      await released;
      end = await this.ends.replace(end, randomUUID());
      return resume();
    };
    await this.runtime.exclusive(record.id, 'start', async () => {
      try {
        await this.starts.start(caller, record, signal, { arrive }).catch(async (error: unknown) => {
          if (this.runtime.isRunning(record.id)) peer.hangUp(new Fault('internal', 'The VM runs, but its start was not recorded'));
          else end = await this.ends.replace(end, notOurs(instance));
          throw signal.reason instanceof Fault ? signal.reason : error;
        });
      } finally {
        await this.ends.conclude(end).catch((error: unknown) => {
          // The report of a failure would let the source resume a VM that may run here.
          peer.hangUp(new Fault('internal', 'The target could not finish the migration'));
          throw error;
        });
      }
    });
  }

  /** The VM belongs to the other server: the source keeps it stopped, the target deletes it. Safe to repeat, also after a crash. */
  private async giveUp({ volume, end, token }: MoveEnd): Promise<void> {
    const instance = this.instanceAt(volume);
    if (instance === undefined || notOurs(instance) !== token) return;
    await this.live.end(instance);
    if (end === 'arrival') return this.remover.removeAfterStop(instance, { reason: 'discarded', caller: undefined });
    // The client deletes the source of a move, and keeps that of a copy. That one must not boot beside the VM that has left.
    if (isTrue(instance.expandedConfig['boot.autostart']))
      await this.store.transaction(async (tx) => patchInstanceConfig(tx, instance.id, { 'boot.autostart': 'false' }));
    await this.stopRecords.record(instance, { caller: undefined, reason: 'move', event: 'instance-stopped', keepsEphemeral: true });
  }

  private instanceAt({ project, name }: RootVolume): InstanceRecord | undefined {
    return this.store.readNow((view) => findInstance(view, project, name));
  }
}

/** The time of creation tells the instance from a later one of the same name. */
const notOurs = ({ createdAt }: Pick<InstanceRecord, 'createdAt'>): string => `${NOT_OURS}${Date.parse(createdAt)}`;

const unconfirmed = ({ name }: InstanceRecord, cause: unknown): Fault =>
  new Fault(
    'unavailable',
    `The target did not confirm that VM "${name}" runs there, so it is stopped at the source. Start it there if the target does not have it`,
    {},
    { cause },
  );

/** Aborts with the failure that the other server reports. */
function untilFailure(report: Promise<void>, signal: AbortSignal): AbortSignal {
  const failed = new AbortController();
  report.catch((error: unknown) => failed.abort(error));
  return AbortSignal.any([signal, failed.signal]);
}

/** Clients relay only the three connections of Incus: the root disk follows the volume on `fs`. */
const connectionsOf =
  (peer: MigrationLink): LiveConnect =>
  async (name) => {
    if (name === MEMORY) return liveStream(await peer.state());
    const disk = joinedStreams(peer.fs.input(), peer.fs.output());
    // Its users see it close.
    return disk.on('error', () => disk.destroy());
  };
