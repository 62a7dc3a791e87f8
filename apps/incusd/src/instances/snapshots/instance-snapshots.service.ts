import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { InstanceSnapshot, InstanceSnapshotPost, InstanceSnapshotsPost } from '@incus/api/instances/instance-snapshot.js';
import { checkSnapshotName } from '@incus/api/values/names.js';
import {
  findInstanceSnapshot,
  findInstanceSnapshotById,
  getInstanceSnapshot,
  type InstanceSnapshotRecord,
  listInstanceSnapshotNames,
  listInstanceSnapshots,
  setSnapshotExpiry,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { requireRights } from '../../core/access/commit-rights.js';
import type { Operation, OperationShown } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { InstanceVolumeSnapshots } from '../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { StoreOf } from '../../core/store.port.js';
import { requireAllowed } from '../../storage/core/restrictions.js';
import { Snapshots } from '../../storage/snapshots/snapshots.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { InstanceSnapshotKind } from './instance-snapshot-kind.js';
import { renderSnapshot } from '../listing/snapshot-render.js';
import { visibleInstance, visibleSnapshot } from '../../core/access/secret-keys.js';

export interface FoundSnapshot {
  readonly instance: InstanceRecord;
  readonly snapshot: InstanceSnapshotRecord;
}

/** The API's operations on instance snapshots. */
@Injectable()
export class InstanceSnapshotsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(InstanceSnapshotKind) private readonly kind: InstanceSnapshotKind,
    @Inject(Snapshots) private readonly snapshots: Snapshots,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @InstanceVolumeSnapshots private readonly volumes: InstanceVolumeSnapshots,
  ) {}

  /** As in Incus, the list is empty for an instance that does not exist. */
  async urls(caller: Caller, instanceName: string): Promise<string[]> {
    const names = await this.store.read((view) => listInstanceSnapshotNames(view, caller.project, instanceName));
    return names.map((name) => link(caller.project, 'instances', instanceName, 'snapshots', name));
  }

  /** @throws Fault `not-found` */
  async list(caller: Caller, instanceName: string): Promise<InstanceSnapshot[]> {
    const [instance, snapshots] = await this.store.read((view) => {
      const found = getInstance(view, caller.project, instanceName);
      return [found, listInstanceSnapshots(view, found.id)];
    });
    return Promise.all(snapshots.map((snapshot) => this.render(caller, { instance, snapshot })));
  }

  /** @throws Fault `not-found` */
  async find(caller: Caller, instanceName: string, name: string): Promise<FoundSnapshot> {
    return this.store.read((view) => getInstanceSnapshot(view, caller.project, instanceName, name));
  }

  async render(caller: Caller, { instance, snapshot }: FoundSnapshot): Promise<InstanceSnapshot> {
    const sizeBytes = await this.volumes.usageBytes(this.specs.volumeOf(instance), snapshot.name);
    return renderSnapshot(visibleInstance(caller, instance), visibleSnapshot(caller, instance, snapshot), sizeBytes);
  }

  async create(caller: Caller, instanceName: string, post: InstanceSnapshotsPost): Promise<Operation> {
    if (instanceName.includes('/')) throw invalid('Invalid instance name');
    const instance = await this.store.read((view) => {
      const found = getInstance(view, caller.project, instanceName);
      requireAllowed(view, found.project, 'snapshot');
      if (findInstanceSnapshot(view, found.id, post.name) !== undefined) throw this.kind.nameTaken(found, post.name, 'take');
      return found;
    });
    const { name, expires_at: expiresAt, stateful } = post;
    return this.snapshots.create(caller, this.kind, instance, { name, expiresAt, stateful }, (chosen) => shown(instance, chosen));
  }

  rename(caller: Caller, { instance, snapshot }: FoundSnapshot, post: InstanceSnapshotPost): Operation {
    if (post.name === '') throw invalid('A new name for the instance must be provided');
    checkSnapshotName(post.name);
    if (this.store.readNow((view) => findInstanceSnapshot(view, instance.id, post.name)) !== undefined)
      throw this.kind.nameTaken(instance, post.name, 'rename');
    return this.operations.begin(caller, {
      ...shown(instance, snapshot.name),
      description: 'Renaming snapshot',
      run: () => this.snapshots.rename(caller, this.kind, instance, snapshot, post.name),
    });
  }

  remove(caller: Caller, { instance, snapshot }: FoundSnapshot): Operation {
    return this.operations.begin(caller, {
      ...shown(instance, snapshot.name),
      description: 'Deleting snapshot',
      run: () => this.snapshots.remove(caller, this.kind, instance, snapshot),
    });
  }

  /** @param expiry Undefined: nothing changes, and the request succeeds as in Incus. */
  /** @param check Runs in the transaction, and may refuse (ETag). */
  update(
    caller: Caller,
    { instance, snapshot }: FoundSnapshot,
    expiry: { readonly expiresAt: string | undefined } | undefined,
    check: (current: FoundSnapshot['snapshot']) => void,
  ): Operation {
    return this.operations.begin(caller, {
      ...shown(instance, snapshot.name),
      description: 'Updating snapshot',
      run: async () => {
        if (expiry === undefined) return;
        await this.kind.exclusive(instance, () =>
          this.store.transaction(async (tx) => {
            const current = findInstanceSnapshotById(tx, snapshot.id);
            if (current === undefined) throw this.kind.missing();
            check(current);
            requireRights(tx, caller.requestor);
            await setSnapshotExpiry(tx, snapshot.id, expiry.expiresAt);
          }),
        );
      },
    });
  }
}

const shown = ({ project, name }: InstanceRecord, snapshot: string): OperationShown => ({
  project,
  resources: {
    instances: [link(project, 'instances', name)],
    instances_snapshots: [link(project, 'instances', name, 'snapshots', snapshot)],
  },
});
