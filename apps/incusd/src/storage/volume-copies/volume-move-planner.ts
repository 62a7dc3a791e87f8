import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { quote } from '@incus/api/values/go-text.js';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import type { StorageVolumePost } from '@incus/api/storage/storage-volume.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import {
  admitVolumeMove,
  getStorageVolume,
  type StorageVolumeRecord,
  moveStorageVolume,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandInProject } from '../../core/access/authorizer.js';
import { demandVolumeFiles } from '../../core/access/referenced-objects.js';
import { requireOnMember } from '../../core/member/volume-member.js';
import { StoreOf } from '../../core/store.port.js';
import { checkFree, findVolume } from '../custom-volumes/custom-volumes.js';
import { DaemonVolumes } from '../custom-volumes/daemon-storage-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { type NamedVolume, volumeType, type OwnVolume } from '../core/volume-names.js';
import { adviceOnUsers, isUsedByRunning } from '../core/volume-users.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import { refuseDependent, requireFitToDepend } from '../core/dependent-rules.js';
import { requireReachedAt } from '@incus/db/repositories/admission/volume-identity.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { type Change, effect, shownVolume } from '../../core/changes/participant.js';
import { Participants } from '../../core/changes/participants.js';

export interface VolumeMovePlan {
  readonly from: StorageVolumeRecord;
  readonly to: OwnVolume;
}

/** A move as the participants see it. */
export const volumeMoveOf = (caller: Caller | undefined, { from, to }: VolumeMovePlan, withSnapshots = true): Change<'volume', 'move'> => ({
  ...{ kind: 'volume', action: 'move' },
  ...{ object: from, caller, to: { ...to, nodeId: to.nodeId }, withSnapshots },
});

/** Decides where a custom volume is moved, and whether that is allowed. */
@Injectable()
export class VolumeMovePlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
    @Inject(Participants) private readonly participants: Participants,
  ) {}

  async plan(caller: Caller, named: NamedVolume, post: StorageVolumePost): Promise<VolumeMovePlan> {
    const type = volumeType(named.type);
    if (post.name === '') throw invalid('No name provided');
    requireName(storageVolumeNameError, post.name);
    if (type !== 'custom') throw invalid(`Renaming storage volumes of type ${quote(type)} is not allowed`);
    const plan = await this.store.read((view) => this.planIn(view, caller, named, post));
    this.mounts.usable(plan.to.pool);
    return plan;
  }

  /** Checks a move again, and gives the volume's row its new place. @returns The record before that. */
  async moveRows(tx: Tx, caller: Caller | undefined, plan: VolumeMovePlan, withSnapshots = true): Promise<StorageVolumeRecord> {
    const from = this.recheck(tx, plan);
    await this.participants.writeRows(tx, volumeMoveOf(caller, { from, to: plan.to }, withSnapshots));
    await moveStorageVolume(tx, from.id, plan.to);
    return from;
  }

  effects(caller: Caller, plan: VolumeMovePlan, withSnapshots = true): ChangeEffect[] {
    const { from, to } = plan;
    return this.store.readNow((view) => {
      const onMember = to.nodeId === from.nodeId ? '' : ` on member ${quote(findNodeById(view, to.nodeId ?? 0)?.name ?? '')}`;
      const own = effect('move', 'volume', shownVolume(from), `to ${shownVolume(to)} in project ${quote(to.project)}${onMember}`);
      return [own, ...this.participants.effects(view, volumeMoveOf(caller, plan, withSnapshots))];
    });
  }

  /** Repeats the checks on newer rows. @returns The current record of the volume. */
  recheck(view: View, plan: VolumeMovePlan): StorageVolumeRecord {
    const from = getStorageVolume(view, plan.from);
    if (from.id !== plan.from.id) throw conflict('The volume was changed during the request; try again');
    this.check(view, { ...plan, from });
    return from;
  }

  private planIn(view: View, caller: Caller, named: NamedVolume, post: StorageVolumePost): VolumeMovePlan {
    const memberId = this.mounts.memberId(view);
    const from = findVolume(view, memberId, caller.project, named);
    // The member router cannot check this: only the body says whether `target` is the source or the destination.
    requireOnMember(view, memberId, from);
    return this.planTo(view, caller, from, post);
  }

  /** Plans the move of a volume of any member to a place on this member. @throws Fault */
  planTo(view: View, caller: Caller, from: StorageVolumeRecord, post: StorageVolumePost): VolumeMovePlan {
    const nodeId = this.mounts.memberId(view);
    const project = this.targetProject(view, caller, post.project ?? '');
    const pool = (post.pool ?? '') === '' ? from.pool : (post.pool ?? '');
    getStoragePool(view, nodeId, pool);
    if (project !== from.project) demandVolumeFiles(view, caller, caller.project, from.pool, from.name);
    const to: OwnVolume = { pool, project, type: 'custom', name: post.name, nodeId, contentType: from.contentType };
    if (project !== from.project) refuseDependent(view, from, 'Direct moves to a different project are');
    if (ownerOfDependent(view, from) !== undefined) requireFitToDepend(view, nodeId, { ...from, pool });
    this.check(view, { from, to });
    requireReachedAt(view, from, to);
    return { from, to };
  }

  private targetProject(view: View, caller: Caller, wanted: string): string {
    const current = effectiveProject(view, caller.project, 'storage.volumes');
    if (wanted === '') return current;
    demandInProject(caller, 'can_create_storage_volumes', wanted);
    if (findProject(view, wanted) === undefined)
      throw notFound(`Failed to load project ${quote(wanted)}: Project not found`, coded('missing project'));
    if (effectiveProject(view, wanted, 'storage.volumes') !== wanted)
      throw invalid('Target project does not have features.storage.volumes enabled');
    if (wanted === current) throw invalid('Project and target project are the same');
    return wanted;
  }

  private check(view: View, { from, to }: VolumeMovePlan): void {
    checkFree(view, to);
    this.participants.check(view, volumeMoveOf(undefined, { from, to }));
    if (from.nodeId === to.nodeId && this.daemonVolumes.uses(from)) throw invalid('Volume is used by Incus itself and cannot be renamed');
    if (isUsedByRunning(view, from))
      throw invalid(`Volume is still in use by running instances${adviceOnUsers(view, from)}`, coded('in-use'));
    const { driver } = this.mounts.usable(to.pool);
    validateChanges(from.config, from.config, (config) => driver.volumes.validate('custom', config, to.name, from.contentType));
    admitVolumeMove(view, from, to);
  }
}
