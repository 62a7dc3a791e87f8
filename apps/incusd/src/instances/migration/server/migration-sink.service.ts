import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandInstanceRefresh } from '../../../core/access/referenced-objects.js';
import type { Operation } from '../../../core/operations/operation.js';
import { StoreOf } from '../../../core/store.port.js';
import { dialledOperation } from '../../../storage/migration/migration-link.js';
import { Migrations } from '../../../storage/migration/migrations.js';
import { ConfigChecks, type Known } from '../../admission/config-checks.js';
import { PendingNames } from '../../core/pending-names.js';
import { liveMigration } from '../live/live-migration.js';
import { SinkCreation } from './sink-creation.js';
import { SinkRefresh } from './sink-refresh.js';
import type { SinkSteps } from './sink-transfer.js';
import { resourcesOf } from '../../core/instance-resources.js';
import { refuseMigratedDependents } from './no-dependents.js';

/** The target of a migration from another server, ours or stock Incus: `POST /1.0/instances` with a source of type `migration`. */
@Injectable()
export class MigrationSinkService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(Migrations) private readonly migrations: Migrations,
    @Inject(SinkCreation) private readonly creation: SinkCreation,
    @Inject(SinkRefresh) private readonly refresh: SinkRefresh,
  ) {}

  /**
   * @param known The stored configuration of the source, if it is an instance of this cluster.
   * @throws Fault before an operation is created
   */
  async begin(caller: Caller, post: InstancesPost, known: Known = { isArriving: true }): Promise<Operation> {
    const { mode = '' } = post.source;
    if (mode !== 'pull' && mode !== 'push') throw new Fault('not-implemented', `Mode "${mode}" not implemented`);
    const dialled = mode === 'pull' ? dialledOperation(post.source) : undefined;
    refuseMigratedDependents(post.devices);
    const isLive = post.source.live === true;
    if (isLive && post.type !== 'virtual-machine') throw liveMigration();
    const name = this.names.choose(caller.project, post.name);
    await this.checks.raw(post, known);
    const existing = post.source.refresh === true ? this.store.readNow((view) => findInstance(view, caller.project, name)) : undefined;
    if (existing !== undefined) demandInstanceRefresh(caller, name);
    if (existing !== undefined && isLive) throw invalid(`Live migration cannot refresh the existing VM "${name}". Use --stateless`);
    const create = (): Promise<SinkSteps> => this.creation.prepare(caller, post, name, known);
    const steps = existing === undefined ? await create() : this.refresh.prepare(caller, post, existing, create);
    return this.migrations.receive(caller, {
      description: 'Creating instance',
      project: caller.project,
      resources: resourcesOf({ project: caller.project, name }),
      dialled,
      isLive,
      failure: 'Error transferring instance data: Failed migration on target',
      ...steps,
    });
  }
}
