import { Inject, Injectable } from '@nestjs/common';
import { callOffMove, isVolumeOf } from '@incus/db/repositories/instances/instance-moves.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { isLeftToReplication } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { canMoveLive } from '@incus/drivers/instance/capabilities/live-migration.js';
import { clock } from '../../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { instancePlace } from '../../../storage/core/export-place.js';
import { ExportFiles } from '../../../storage/exports/export-files.js';
import { type InstanceVolume, InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { attachedVolumes } from '../../devices/disk/disk-selectors.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import { Journal } from '../../../core/changes/journal.js';
import { reconciling } from '../../../core/changes/record-handler.js';
import { type JournalRecord, type RootVolume, instanceSubject, moveSubject } from '../../../core/changes/records.js';
import { Recovery } from '../../../core/changes/recovery.js';
import { volumeAt } from '../../core/root-volume.js';

/** The prefix of the token of a live migration between servers, while the VM belongs to the other server. */
export const NOT_OURS = 'not-ours:';

export type MoveEnd = JournalRecord<'instance-move'>;

export const moveEnd = (end: MoveEnd['end'], volume: RootVolume, token: string): MoveEnd => ({ kind: 'instance-move', end, volume, token });

/**
 * Concludes one end of a move, whether the move succeeded, failed or crashed. The rows say where the volume belongs.
 *
 * 1. The move is closed first. A committed move has already changed the rows, and an uncommitted one can no longer be committed.
 *    So a volume that is removed afterwards belongs to no instance.
 * 2. The journal record stays until that is done. While it exists, the instance cannot start on this member.
 */
@Injectable()
export class MoveEnds {
  private recovered = Promise.resolve();
  /** Concludes an end whose token begins with {@link NOT_OURS}: the rows cannot decide that one. Set by `ServerHandover`. */
  giveUp: (end: MoveEnd) => Promise<void> = () => Promise.reject(new Error('Live migration between servers is not set up'));

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(Recovery) private readonly recovery: Recovery,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  readonly handler = reconciling<'instance-move'>((end) => this.reconcile(end));

  /** Begins to recover the moves of an earlier daemon. That may wait for other members, so it runs in the background. */
  start(): void {
    this.recovered = this.recovery.ofKinds('instance-move');
  }

  /** Resolves when {@link start} has tried each move once. */
  untilRecovered(): Promise<void> {
    return this.recovered;
  }

  /** Call before the volumes are touched, and {@link conclude} each end afterwards. */
  begin(...ends: readonly MoveEnd[]): Promise<void> {
    return this.changes.begin(...ends);
  }

  /** Removes what an earlier move or instance has left under a name. The caller can then tell whether the place is free. */
  recoverEarlier(volume: RootVolume): Promise<void> {
    return this.changes.requireRecovered([moveSubject(volume), instanceSubject(volume)]);
  }

  /** Changes the token of an open end. It decides where a VM runs. */
  async replace(end: MoveEnd, token: string): Promise<MoveEnd> {
    await this.journal.write({ ...end, token });
    return { ...end, token };
  }

  /** @returns Whether the volume belongs here. @throws Fault `unavailable` without a quorum; it is then retried in the background. */
  conclude(end: MoveEnd): Promise<boolean> {
    return this.changes.end(end, () => this.reconcile(end));
  }

  private async reconcile(record: MoveEnd): Promise<boolean> {
    const { end, token } = record;
    const volume = volumeAt(record.volume);
    if (token.startsWith(NOT_OURS)) {
      await this.giveUp(record);
      return end === 'departure';
    }
    const { belongsHere, isElsewhere, isHere, isLeft } = await this.store.transaction(async (tx) => {
      callOffMove(tx, token);
      const instance = findInstance(tx, volume.project, volume.name);
      const isHere = instance?.nodeId === this.thisMember.id;
      const belongsHere = isVolumeOf(tx, this.thisMember.id, volume);
      const isLeft = isLeftToReplication(tx, this.thisMember.id, volume);
      return { belongsHere, isHere, isLeft, isElsewhere: instance !== undefined && !isHere && isVolumeOf(tx, instance.nodeId, volume) };
    });
    await this.resumeOrEndVm(volume, end, isHere);
    await this.followExports(record);
    if (belongsHere) await this.volumes.link(volume);
    else if (isElsewhere && this.volumes.isShared(volume)) await this.volumes.release(volume);
    else if (!isLeft) await this.volumes.remove(volume);
    if (end === 'departure' && !isHere) await this.backups.removeAll(instancePlace(volume.key));
    return belongsHere;
  }

  /** In a move on one member the exports go to the name that the instance has. The end that is concluded first still sees both. */
  private async followExports({ token }: MoveEnd): Promise<void> {
    const ends = this.journal.list('instance-move').flatMap((end) => (end.token === token ? [volumeAt(end.volume)] : []));
    const hasRow = ends.map((volume) => this.store.readNow((view) => isVolumeOf(view, this.thisMember.id, volume)));
    const [from, to] = [ends[hasRow.indexOf(false)], ends[hasRow.indexOf(true)]];
    if (from !== undefined && to !== undefined) await this.backups.followIfFree(instancePlace(from.key), instancePlace(to.key));
  }

  /** A live-migrated VM is paused at both ends until this resumes or ends it. */
  private async resumeOrEndVm(volume: InstanceVolume, end: MoveEnd['end'], isHere: boolean): Promise<void> {
    const driver = this.runtime.allDrivers.find(({ type }) => type === volume.type);
    if (driver === undefined || !canMoveLive(driver)) return;
    const instance = await this.store.read((view) => findInstance(view, volume.project, volume.name));
    // A container has taken the name.
    if (instance !== undefined && instance.type !== volume.type) return;
    const id = instance?.id ?? 0;
    const attached = instance === undefined ? [] : attachedVolumes(instance);
    if (instance === undefined || !isHere) {
      await driver.endLocally({ id, key: volume.key });
      if (this.runtime.isRunning(id)) this.runtime.stopped(id);
      return this.volumes.concludeMigration(volume, attached, false);
    }
    await this.volumes.concludeMigration(this.specs.volumeOf(instance), attached, await driver.isFrozen({ id, key: volume.key }));
    const wasBorrowed = end === 'arrival' && this.volumes.isExclusive(this.specs.volumeOf(instance));
    const handle = await driver.resumeLocally(this.specs.known(instance), { wasBorrowed });
    if (handle === undefined) return;
    if (!this.runtime.isRunning(id)) this.runtime.started(id, handle, clock.nowMs(), undefined);
    this.runtime.setFrozen(id, await driver.isFrozen({ id, key: volume.key }));
  }
}
