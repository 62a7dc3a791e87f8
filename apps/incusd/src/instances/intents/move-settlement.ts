import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { LocalStore, NotedIntent, VolumeIntentKind } from '@incus/db/local/local-store.js';
import { callOffMove, isVolumeOf } from '@incus/db/repositories/instances/instance-moves.repository.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { isLeftToReplication } from '@incus/db/repositories/replication/replicas.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { canMoveLive } from '@incus/drivers/instance/capabilities/live-migration.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { Log } from '../../log.js';
import { instancePlace } from '../../storage/core/export-place.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { instanceKey } from '../../access/qualified-names.js';
import { attachedVolumes } from '../devices/disk/disk-selectors.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** The pause between two attempts while the cluster has no quorum. */
const RETRY_MS = 5_000;

/** The prefix of the token of a live migration between servers, while the VM belongs to the other server. */
export const NOT_OURS = 'not-ours:';

/** One end of a move: the local volume, and the token of the move. */
export interface MoveEnd {
  readonly volume: InstanceVolume;
  readonly kind: Extract<VolumeIntentKind, 'departure' | 'arrival'>;
  readonly token: string;
}

/**
 * Finishes one end of a move, whether the move succeeded, failed or crashed. The rows say where the volume belongs.
 *
 * 1. Settling first closes the move. A committed move has already changed the rows, and an uncommitted one can no longer be committed.
 *    So a volume that is removed afterwards belongs to no instance.
 * 2. The intent note stays until that is done. While it exists, the instance cannot start on this member.
 */
@Injectable()
export class MoveSettlement {
  /** Ends whose move is under way in this process. */
  private readonly underway = new Set<string>();
  private readonly timers = new Set<NodeJS.Timeout>();
  private isStopped = false;
  private settlingNoted = Promise.resolve();
  /** Settles an end whose token begins with {@link NOT_OURS}: the rows cannot decide that one. Set by `ServerHandover`. */
  giveUp: (end: MoveEnd) => Promise<void> = () => Promise.reject(new Error('Live migration between servers is not set up'));

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** Call before the volume is touched. */
  note({ volume, kind, token }: MoveEnd): void {
    this.underway.add(token);
    this.local.noteVolumeIntent(volume, { kind, value: token });
  }

  /** Changes the token of a noted end, in one write. It decides where a VM runs, so it must survive a power cut. */
  replace(end: MoveEnd, token: string): MoveEnd {
    this.note({ ...end, token });
    this.local.checkpoint();
    if (token !== end.token) this.underway.delete(end.token);
    return { ...end, token };
  }

  /** @returns Whether the volume belongs here. @throws Fault `unavailable` without a quorum; settling is then retried in the background. */
  async settle(end: MoveEnd): Promise<boolean> {
    try {
      return await this.settleNow(end);
    } catch (error) {
      this.log.warn({ reason: messageOf(error), instance: end.volume.name }, 'move outcome unknown; retrying');
      this.again(end);
      throw error;
    } finally {
      this.underway.delete(end.token);
    }
  }

  /** Begins to settle the moves that an earlier run of the daemon noted. That needs a quorum, so it runs in the background. */
  start(): void {
    this.settlingNoted = this.settleNoted();
  }

  /** Resolves when {@link start} has tried each noted move once. */
  untilNotedSettled(): Promise<void> {
    return this.settlingNoted;
  }

  private async settleNoted(): Promise<void> {
    for (const noted of this.local.volumeIntents()) {
      const end = endOf(noted);
      if (end !== undefined && !this.underway.has(end.token)) await this.settleOrRetry(end);
    }
  }

  /** Settles earlier moves under a name before it is reused, because their retry would come too late. */
  async settleEarlier({ project, name }: Pick<InstanceVolume, 'project' | 'name'>): Promise<void> {
    for (const noted of this.local.volumeIntents()) {
      const end = endOf(noted);
      if (end !== undefined && !this.underway.has(end.token) && noted.project === project && noted.name === name) await this.settleNow(end);
    }
  }

  stop(): void {
    this.isStopped = true;
    for (const timer of this.timers) clearTimeout(timer);
  }

  /** For background calls: {@link settle} has logged the failure and scheduled the next attempt. */
  private async settleOrRetry(end: MoveEnd): Promise<void> {
    await Promise.allSettled([this.settle(end)]);
  }

  private async settleNow({ volume, kind, token }: MoveEnd): Promise<boolean> {
    if (token.startsWith(NOT_OURS)) {
      await this.giveUp({ volume, kind, token });
      this.local.clearVolumeIntent(volume, { kind });
      return kind === 'departure';
    }
    const { belongsHere, isElsewhere, isHere, isLeft } = await this.store.transaction(async (tx) => {
      callOffMove(tx, token);
      const instance = findInstance(tx, volume.project, volume.name);
      const isHere = instance?.nodeId === this.thisMember.id;
      const belongsHere = isVolumeOf(tx, this.thisMember.id, volume);
      const isLeft = isLeftToReplication(tx, this.thisMember.id, volume);
      return { belongsHere, isHere, isLeft, isElsewhere: instance !== undefined && !isHere && isVolumeOf(tx, instance.nodeId, volume) };
    });
    await this.settleVm(volume, kind, isHere);
    if (belongsHere) this.volumes.link(volume);
    else if (isElsewhere && this.volumes.isShared(volume)) await this.volumes.release(volume);
    else if (!isLeft) await this.volumes.remove(volume);
    if (kind === 'departure' && !isHere) await this.backups.removeAll(instancePlace(volume.key));
    this.local.clearVolumeIntent(volume, { kind });
    return belongsHere;
  }

  /** A live-migrated VM is paused at both ends until this resumes or ends it. */
  private async settleVm(volume: InstanceVolume, kind: MoveEnd['kind'], isHere: boolean): Promise<void> {
    const driver = this.runtime.allDrivers.find(({ type }) => type === volume.type);
    if (driver === undefined || !canMoveLive(driver)) return;
    const instance = await this.store.read((view) => findInstance(view, volume.project, volume.name));
    const id = instance?.id ?? 0;
    const attached = instance === undefined ? [] : attachedVolumes(instance);
    if (instance === undefined || !isHere) {
      await driver.endLocally({ id, key: volume.key });
      if (this.runtime.isRunning(id)) this.runtime.stopped(id);
      return this.volumes.settleLoan(volume, attached, false);
    }
    await this.volumes.settleLoan(this.specs.volumeOf(instance), attached, await driver.isFrozen({ id, key: volume.key }));
    const wasBorrowed = kind === 'arrival' && this.volumes.isExclusive(this.specs.volumeOf(instance));
    const handle = await driver.resumeLocally(this.specs.known(instance), { wasBorrowed });
    if (handle === undefined) return;
    if (!this.runtime.isRunning(id)) this.runtime.started(id, handle, Date.now(), undefined);
    this.runtime.setFrozen(id, await driver.isFrozen({ id, key: volume.key }));
  }

  private again(end: MoveEnd): void {
    // The next start settles it.
    if (this.isStopped) return;
    const timer = setTimeout(() => {
      this.timers.delete(timer);
      const isNoted = this.local.volumeIntents().some(({ kind, value }) => kind === end.kind && value === end.token);
      if (isNoted) void this.settleOrRetry(end);
    }, RETRY_MS);
    timer.unref();
    this.timers.add(timer);
  }
}

function endOf(noted: NotedIntent): MoveEnd | undefined {
  const { kind } = noted;
  if (kind !== 'departure' && kind !== 'arrival') return undefined;
  const { pool, project, name } = noted;
  const type = noted.type === 'virtual-machine' ? 'virtual-machine' : 'container';
  return { volume: { pool, project, name, key: instanceKey(project, name), type }, kind, token: noted.value };
}
