import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { customVolumeUsers } from '@incus/db/repositories/storage/volume-users.js';
import type { HeldObject } from '@incus/db/repositories/workflows/workflow-record.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { StorageVolumesService } from '../../storage/custom-volumes/storage-volumes.service.js';
import { StoreOf } from '../../core/store.port.js';
import type { Workflow, WorkflowKind } from '../../core/workflows/workflow-kind.js';
import { Workflows } from '../../core/workflows/workflows.js';
import { InstanceDeleteService } from '../update/instance-delete.service.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';

/** @param onCreated Takes each instance, followed by the volumes that are not deleted with it. */
type Import = (onCreated: (objects: readonly HeldObject[]) => Promise<void>) => Promise<void>;

/** Imports all guests of a file, or none. */
@Injectable()
export class ImportWorkflow {
  readonly kind: WorkflowKind<object, Caller, Import> = {
    name: 'import',
    recoveryTitle: 'Undoing an interrupted import',
    advice: 'Delete the instances that the import has left, and import the file again',
    isLocal: true,
    recoveryContext: (daemon) => daemon,
    steps: [
      {
        name: 'create',
        do: (workflow, work) => work((objects) => workflow.hold(objects)),
        undo: (workflow) => this.discard(workflow),
      },
    ],
  };

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(InstanceDeleteService) private readonly instances: InstanceDeleteService,
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
  ) {}

  run(caller: Caller, work: Import): Promise<void> {
    return this.workflows.run(this.kind, { project: caller.project, objects: () => [], state: {}, context: caller, request: work });
  }

  private async discard({ objects, context: caller }: Workflow<object, Caller>): Promise<void> {
    for (const { type, id } of objects) await (type === 'instance' ? this.discardInstance(caller, id) : this.discardVolume(caller, id));
  }

  /** One that a user has started or moved since stays. */
  private async discardInstance(caller: Caller, id: number): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance?.nodeId === this.thisMember.id && instance.config['volatile.last_state.power'] === undefined)
      await this.instances.discard(caller, instance);
  }

  private async discardVolume(caller: Caller, id: number): Promise<void> {
    const volume = this.store.readNow((view) => findVolumeById(view, id));
    if (volume === undefined || this.store.readNow((view) => customVolumeUsers(view, volume)).length > 0) return;
    await this.volumes.remove({ ...caller, project: volume.project }, volume);
  }
}
