import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstancePost } from '@incus/api/instances/instance.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { demandInProject } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandInstanceFiles, demandReferences } from '../../../core/access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import { MovePlacement } from '../../placement/move-placement.js';
import { InstanceMoves } from './instance-moves.service.js';
import type { Changes } from '../../placement/relocation-plan.js';
import { progressOn } from '../../../storage/migration/transfer-progress.js';
import { MoveChecks } from './move-checks.js';
import { resourcesOf } from '../../core/instance-resources.js';
import type { MoveOptions } from './move-planner.js';
import { keepsMemory } from '../../../core/keeps-memory.js';
import { isMeantToRun } from '../../core/meant-to-run.js';
import { MovePreviews } from './move-previews.js';

/** Checks a request to move an instance, and begins the operation of a move to a different pool, project or member. */
@Injectable()
export class MoveRequests {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovePlacement) private readonly placement: MovePlacement,
    @Inject(InstanceMoves) private readonly moves: InstanceMoves,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MovePreviews) private readonly previews: MovePreviews,
  ) {}

  /** Also applies to a migration to a different server. @param newName Empty if the name stays. */
  check(caller: Caller, instance: InstanceRecord, post: InstancePost, target: string, newName: string): void {
    const project = post.project === '' ? instance.project : post.project;
    // Checked first, so that the caller cannot probe which names exist in that project.
    if (project !== instance.project) demandInProject(caller, 'can_create_instances', project);
    this.checkName(project, newName);
    this.checks.checkRequest(instance, post, target, newName);
  }

  async begin(caller: Caller, instance: InstanceRecord, post: InstancePost, target: string, newName: string): Promise<Operation> {
    const { member, options } = await this.resolve(caller, instance, post, target, newName);
    return this.operations.begin(caller, {
      description: 'Migrating instance',
      project: instance.project,
      resources: resourcesOf(instance),
      run: (operation, signal) =>
        this.moves.move(caller, instance, member, { ...options, signal, onProgress: progressOn(operation, newName || instance.name) }),
    });
  }

  async plan(caller: Caller, instance: InstanceRecord, post: InstancePost, target: string, newName: string): Promise<ChangeEffect[]> {
    const { member, options } = await this.resolve(caller, instance, post, target, newName);
    return this.previews.effects(caller, instance.id, member, options);
  }

  private async resolve(
    caller: Caller,
    instance: InstanceRecord,
    post: InstancePost,
    target: string,
    newName: string,
  ): Promise<{ readonly member: string; readonly options: MoveOptions }> {
    const project = post.project === '' ? instance.project : post.project;
    const isLeaving = project !== instance.project;
    if (isLeaving) demandInstanceFiles(caller, instance.project, instance.name);
    const after = {
      config: { ...instance.config, ...post.Config },
      devices: { ...instance.devices, ...post.Devices },
      profiles: post.Profiles ?? instance.profiles,
    };
    this.store.readNow((view) => demandReferences(view, caller, project, after, isLeaving ? undefined : instance));
    const { node, group } = target === '' ? { node: undefined, group: '' } : await this.placement.choose(caller, instance, post, target);
    if (node?.id === this.thisMember.id) throw invalid('Requested target server is the same as current server');
    if (node?.state === 'evacuated' || node?.state === 'evacuating')
      throw new Fault('forbidden', 'Cluster member is evacuated', coded('member-evacuated'));
    // For a stateless move to another member, a running instance is stopped and started again.
    const withMemory = post.live && node !== undefined && keepsMemory(instance) && isMeantToRun(instance);
    const whileRunning = post.live && !withMemory ? 'live' : target === '' ? 'refuse' : 'restart';
    if (node !== undefined) this.checks.checkTarget(instance, node, { whileRunning });
    if (withMemory) await this.placement.requireMemoryFits(instance, node);
    const changes: Changes = {
      name: newName === '' ? undefined : newName,
      project: post.project === '' ? undefined : post.project,
      pool: post.pool === '' ? undefined : post.pool,
      config: post.Config ?? undefined,
      devices: post.Devices ?? undefined,
      profiles: post.Profiles ?? undefined,
      instanceOnly: post.instance_only,
      group: group === '' ? undefined : group,
    };
    // The disks go ahead, so that the pause has only their last changes.
    const how = withMemory ? ({ memory: 'required', isRefresh: !post.instance_only } as const) : { isRefresh: post.refresh === true };
    return { member: node?.name ?? this.thisMember.name, options: { ...changes, whileRunning, ...how } };
  }

  private checkName(project: string, newName: string): void {
    if (newName === '') return;
    requireName(instanceNameError, newName);
    if (this.store.readNow((view) => findInstance(view, project, newName)) !== undefined)
      throw conflict(`Name "${newName}" already in use`, coded('name-taken'));
  }
}
