import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import type { Store } from '@incus/db/store/store.js';
import { demand } from '../../../core/access/authorizer.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceReplacement } from '../../../instances/in-place/instance-replacement.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { objectOf } from '../core/backup-rights.js';
import { instanceSubject, resourcesOf, type Subject } from '../core/subjects.js';
import { leftOutText } from '../core/host-data.js';
import { leftOutOfRun, restoring } from './backup-reading.js';
import { checkRestore } from './backup-restores.js';
import { RestoreWorkflow } from './restore-workflow.js';
import { InPlaceWriter } from './in-place-writer.js';
import { type InPlaceOrder, linesOfPlan, planInPlace } from './in-place-plan.js';
import { keptName, whyNotKept } from './kept-data.js';
import { readDefinition } from '../core/stack-definition.js';
import { ImageRestores } from './image-restores.js';
import { presentService, presentSubject } from './present-subject.js';
import { requireWholeRun } from './whole-run.js';
import { stackOf } from '../../../projects/stacks/workloads.js';

/** Gives an instance or a custom volume the content of one of its backups. */
@Injectable()
export class InPlaceRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceReplacement) private readonly instances: InstanceReplacement,
    @Inject(InPlaceWriter) private readonly writer: InPlaceWriter,
    @Inject(RestoreWorkflow) private readonly workflow: RestoreWorkflow,
    @Inject(ImageRestores) private readonly images: ImageRestores,
  ) {}

  /** What the restore replaces. @throws Fault */
  targetOf(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost): Subject {
    checkRestore(found, post);
    if (found.backup.type === 'bucket')
      throw invalid('A bucket cannot be restored in place. Restore it under a new name, or delete it first');
    if (post.name !== '' || post.pool !== '' || post.profiles) throw invalid('A restore in place takes no name, pool or profiles');
    return this.store.readNow((view) => {
      const subject = (post.stack ? presentService : presentSubject)(view, caller.project, found);
      demand(caller, 'can_edit', objectOf(subject));
      if (post.stack && subject.kind === 'instance') requireWholeRun(stackOf(view, subject.instance), subject.instance, found, post);
      if (post.restart && subject.kind !== 'instance') throw invalid('Only an instance can be restarted. Stop those that use the volume');
      if (post.restart) demand(caller, 'can_update_state', objectOf(subject));
      return subject;
    });
  }

  /** Call it on the member that has the subject. */
  begin(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost, subject: Subject): Operation {
    if (subject.kind === 'instance' && !post.restart) this.instances.requireStopped(subject);
    if (subject.kind === 'volume' && subject.volume.contentType === 'iso')
      throw invalid('An ISO volume cannot change. Restore it under a new name');
    return this.operations.begin(caller, {
      description: 'Restoring backup from repository',
      project: caller.project,
      resources: resourcesOf(subject),
      cancellable: true,
      run: (operation, signal) =>
        restoring(caller, found, (warning, work) => this.restore(operation, subject, { caller: warning, found, post, work }))(
          operation,
          signal,
        ),
    });
  }

  private async restore(operation: Operation, subject: Subject, order: InPlaceOrder): Promise<void> {
    const { caller, found, post, work } = order;
    const plan = await planInPlace(this.store, subject, order);
    const restarted = post.restart ? plan.users : [];
    for (const user of restarted) demand(caller, 'can_update_state', objectOf(instanceSubject(user)));
    await this.writer.check(plan, order);
    const suffix = post.discard ? undefined : keptName();
    const obstacle = suffix && this.store.readNow((view) => whyNotKept(view, caller, plan));
    const snapshot = obstacle ? undefined : suffix;
    if (obstacle) work.warn(`No snapshot keeps the present data: ${obstacle}`);
    const leftOut = leftOutOfRun(found);
    if (leftOut.length > 0) work.warn(leftOutText(leftOut));
    const swaps = plan.paths.map(({ swap }) => swap);
    const kept = [...(snapshot ? [`the snapshots ${snapshot}`] : []), ...(suffix ? swaps.map(({ path }) => `${path}.${suffix}`) : [])].join(
      ', ',
    );
    if (post.dry_run) {
      const stops = restarted.map(({ name }) => `Stop instance ${name} if it runs, and start it again`);
      return operation.updateMetadata({ plan: [...stops, ...(kept ? [`Keep the present data in ${kept}`] : []), ...linesOfPlan(plan)] });
    }
    const images = post.stack ? (await readDefinition(found, work.signal)).images : [];
    const replace = (): Promise<void> => this.writer.write(plan, order, snapshot);
    await this.workflow.run(caller, {
      subject,
      users: plan.users,
      restarts: post.restart === true,
      hasServices: plan.instances.length > (plan.standIn === undefined ? 1 : 0),
      swaps,
      suffix,
      replace,
      signal: work.signal,
    });
    if (kept !== '') operation.updateMetadata({ kept: `The former data is in ${kept}` });
    if (kept !== '') await this.writer.prune(plan, order, snapshot !== undefined);
    await this.images.importMissing(caller, found, images, work);
  }
}
