import { Inject, Injectable } from '@nestjs/common';
import { Store } from '@incus/db/store/store.js';
import { Undo } from '@incus/base/undo.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findStack, updateStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import { addStackRevision } from '@incus/db/repositories/stacks/stack-revisions.repository.js';
import { StoreOf } from '../../../core/store.port.js';
import { OwnRequests } from '../../../core/http/own-requests.js';
import { InstanceReplacement } from '../../../instances/in-place/instance-replacement.js';
import { VolumeReplacements } from '../../../storage/volume-exports/volume-replacements.js';
import { type Caller, link } from '../../../core/access/caller.js';
import { withTarget } from '../../../projects/stacks/object-names.js';
import { isUnanswered } from '../../../core/member/unanswered.js';
import { readDefinition, type StackDefinition } from '../core/stack-definition.js';
import { clock } from '../../../core/clock.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { mayHandleFiles } from '../../../projects/stacks/file-rights.js';
import { BackupRestores } from './backup-restores.js';
import type { InPlaceOrder, InPlacePlan } from './in-place-plan.js';
import { fillStage } from './host-restores.js';
import { keepData, keptObjects } from './kept-data.js';
import { pruneKeptPaths, pruneKeptSnapshots } from './kept-pruning.js';
import { reportPolicy } from '../../../instances/core/policy-rewinds.js';
import { restoreStackKeys } from './stack-keys.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { attachmentsOf } from '@incus/db/repositories/storage/volume-attachments.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';

/** Carries out the plan of a restore in place. */
@Injectable()
export class InPlaceWriter {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(InstanceReplacement) private readonly instances: InstanceReplacement,
    @Inject(VolumeReplacements) private readonly volumes: VolumeReplacements,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  /** @throws Fault as the restore would, as far as that is known before anything stops */
  async check(plan: InPlacePlan, { caller, post }: InPlaceOrder): Promise<void> {
    this.requireNoneWaiting(plan, post.restart === true);
    if (!post.restart) this.requireStopped(plan);
    for (const replacement of plan.instances) {
      const policy = await this.instances.check(caller, replacement.instance.id, replacement);
      if (post.dry_run) reportPolicy(caller, replacement.instance.name, policy);
    }
  }

  /** @param snapshot Keeps the present data under this name. */
  async write(plan: InPlacePlan, { caller, found, post, work }: InPlaceOrder, snapshot: string | undefined): Promise<void> {
    const subject = plan.standIn ?? plan.instances[0]?.instance;
    const services = plan.instances.slice(plan.standIn === undefined ? 1 : 0);
    const definition = post.stack ? await readDefinition(found, work.signal) : undefined;
    const client = this.requests.clientOf({ ...caller, signal: new AbortController().signal });
    await Undo.run(async (undo) => {
      for (const { swap, source } of plan.paths) await fillStage(swap, source, work);
      this.requireStopped(plan);
      const kept = this.store.readNow((view) => keptObjects(view, caller.project, plan));
      if (snapshot !== undefined) await keepData(client, kept, snapshot, undo);
      await this.restores.createOthers(caller, found, plan.steps, work, ({ pool, name }) => {
        const url = link(caller.project, 'storage-pools', pool, 'volumes', 'custom', name);
        const member = subject?.location === 'none' ? '' : (subject?.location ?? '');
        undo.add(`delete volume ${name}`, () => new ApplySteps(client, {}).send('DELETE', withTarget(url, member)));
      });
      await this.replace(caller, plan, work.signal).catch((error: unknown) => {
        // The change may have been committed, and the snapshots are then all that is left of the former data.
        if (isUnanswered(error) || this.hasChanged(subject)) undo.commit();
        throw error;
      });
    });
    for (const service of services)
      await this.instances.run(caller, service.instance.id, service, work.signal).catch((error: unknown) => {
        throw faultFrom(`The data is restored, but not instance ${quote(service.instance.name)}. Repeat the restore`, error);
      });
    if (definition === undefined || subject === undefined) return;
    await this.restoreDefinition(caller, subject, definition);
    if (post.rewind_policy)
      await restoreStackKeys(this.store, { project: subject.project, found, policy: definition.policy, rewinds: true }, work);
  }

  /** Call after a restore that has kept something. A failure is only a warning, because the restore is complete. */
  async prune(plan: InPlacePlan, { caller, work }: InPlaceOrder, hasSnapshots: boolean): Promise<void> {
    try {
      const objects = hasSnapshots ? this.store.readNow((view) => keptObjects(view, caller.project, plan)) : [];
      await pruneKeptSnapshots(this.requests.clientOf({ ...caller, signal: work.signal }), objects);
      await pruneKeptPaths(plan.paths.map(({ swap }) => swap.path));
    } catch (error) {
      work.warn(faultFrom('Could not delete what earlier restores have kept', error).message);
    }
  }

  /** Otherwise the next `incus stack up` would start the newer version on the restored data. */
  private restoreDefinition(caller: Caller, service: InstanceRecord, { written, source, author }: StackDefinition): Promise<void> {
    const revision = { created_at: clock.timestamp(), author, restores: 0 };
    return this.store.transaction(async (tx) => {
      const set = findStack(tx, service.project, stackNameOf(tx, service) ?? '');
      if (set === undefined) return;
      updateStack(tx, { ...set, written: { ...set.written, ...written } });
      addStackRevision(tx, set.id, { ...revision, source: mayHandleFiles(tx, caller, set.name) ? source : null });
    });
  }

  private async replace(caller: Caller, { instances: [subject], standIn, volumes }: InPlacePlan, signal: AbortSignal): Promise<void> {
    if (standIn !== undefined) return this.instances.runForVolumes(caller, standIn, volumes, signal);
    if (subject !== undefined) return this.instances.run(caller, subject.instance.id, subject, signal);
    for (const content of volumes) await this.volumes.run(caller, content, signal);
  }

  private hasChanged(before: InstanceRecord | undefined): boolean {
    const now = before && this.store.readNow((view) => findInstanceById(view, before.id));
    return now?.config['volatile.uuid.generation'] !== before?.config['volatile.uuid.generation'];
  }

  /** An instance that waits for a host path shows as stopped, but can start at any time. */
  private requireNoneWaiting({ volumes }: InPlacePlan, restarts: boolean): void {
    const waiting = this.store
      .readNow((view) => volumes.flatMap(({ volume }) => attachmentsOf(view, volume)))
      .map(({ instance }) => instance)
      .find(({ id, config }) => this.runtime.awaitingPaths.has(id) && !(restarts && isBetweenRestarts(config)));
    if (waiting === undefined) return;
    const set = this.store.readNow((view) => stackNameOf(view, waiting));
    const stop = set === undefined ? `incus stop ${waiting.name}` : `incus stack stop ${set.slice(STACK_SET_PREFIX.length)}`;
    throw invalid(`Instance ${quote(waiting.name)} starts as soon as its host path is back. Run "${stop}" before a restore in place`);
  }

  private requireStopped({ users, volumes }: InPlacePlan): void {
    for (const user of users) this.instances.requireStopped(user);
    for (const { volume } of volumes) this.volumes.requireUnused(volume);
  }
}
