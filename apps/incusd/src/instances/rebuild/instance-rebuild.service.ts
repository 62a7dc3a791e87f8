import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { recordedSource } from '@incus/api/images/image-updates.js';
import type { InstanceRebuildPost } from '@incus/api/instances/instance.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import type { Caller } from '../../core/access/caller.js';
import { ImageSource, isRemote, type SourceImage } from '../images/image-source.port.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { requireImageDisks } from '../create/image-disks.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { ociImageKeys } from '../oci/image-keys.js';
import { refuseDataLoss, refuseLossOfSystem } from '../oci/image-volumes.js';
import { RebuildPlanner } from './rebuild-planner.js';
import { RebuildWriter } from './rebuild-writer.js';
import { RunningRebuild } from './running-rebuild.js';
import { resourcesOf } from '../core/instance-resources.js';
import { withRestart } from '../../core/changes/participant.js';
import { refuseProtectedStart } from '../core/security-keys.js';

interface Rebuild {
  readonly caller: Caller;
  /** Undefined: the instance becomes empty. */
  readonly image: SourceImage | undefined;
  /** `x_update`. */
  readonly isUpdate: boolean;
  /** `x_keep`. */
  readonly kept: readonly string[];
  /** `x_discard`. */
  readonly discarded: readonly string[];
  /** `x_wait_timeout`. */
  readonly waitSeconds: number;
  readonly operation: Operation;
  readonly signal: AbortSignal;
}

/** `POST /1.0/instances/{name}/rebuild`: replaces the instance's files with those of an image, or with none. */
@Injectable()
export class InstanceRebuildService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RebuildPlanner) private readonly planner: RebuildPlanner,
    @Inject(RebuildWriter) private readonly writer: RebuildWriter,
    @Inject(RunningRebuild) private readonly running: RunningRebuild,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ImageSource private readonly images: ImageSource,
  ) {}

  /** @throws Fault before an operation is created */
  async begin(caller: Caller, instance: InstanceRecord, post: InstanceRebuildPost): Promise<Operation> {
    const { source, x_update: isUpdate = false, x_keep: kept = [], x_discard: discarded = [], x_wait_timeout: waitSeconds = 0 } = post;
    const local = await this.localImage(caller, post);
    this.requireRebuildable(instance, { isUpdate, discarded });
    if (renewsImage(instance, post)) refuseLossOfSystem(instance, discarded);
    return this.operations.begin(caller, {
      description: 'Rebuilding instance',
      project: instance.project,
      resources: resourcesOf(instance),
      run: async (operation, signal) => {
        const image = isRemote(source)
          ? await this.images.obtain(caller, source, instance.type, operation, signal, { isNewest: isUpdate })
          : local;
        await this.runtime.exclusive(instance.id, 'restore', () =>
          this.rebuild(instance.id, { caller, image, isUpdate, kept, discarded, waitSeconds, operation, signal }),
        );
      },
    });
  }

  /** A remote image is not downloaded. @param stopsFirst The client stops and starts a running instance. @throws Fault as the rebuild would */
  async plan(caller: Caller, instance: InstanceRecord, post: InstanceRebuildPost, stopsFirst: boolean): Promise<ChangeEffect[]> {
    const { x_update: isUpdate = false, x_discard: discarded = [] } = post;
    const image = await this.localImage(caller, post);
    const isRunning = this.runtime.isRunning(instance.id);
    if (isUpdate || !stopsFirst) this.requireRebuildable(instance, { isUpdate, discarded });
    if (renewsImage(instance, post)) refuseLossOfSystem(instance, discarded);
    if (isRunning) refuseProtectedStart(instance);
    if (isRunning && !isUpdate && instance.ephemeral)
      throw invalid(`Instance "${instance.name}" is ephemeral, so the stop before its rebuild would delete it`);
    requireImageType(instance, image);
    if (!isUpdate) this.planner.refuseSnapshots(instance);
    return withRestart(instance, isRunning, this.writer.effects(caller, instance));
  }

  private async localImage(caller: Caller, { source, x_update: isUpdate }: InstanceRebuildPost): Promise<SourceImage | undefined> {
    if (source.type !== 'none' && source.type !== 'image') throw invalid(`Unknown source type ${source.type}`);
    if (isUpdate === true && source.type === 'none') throw invalid('An update needs an image');
    return source.type === 'none' || isRemote(source) ? undefined : this.images.find(caller, source);
  }

  private requireRebuildable(instance: InstanceRecord, { isUpdate, discarded }: Pick<Rebuild, 'isUpdate' | 'discarded'>): void {
    const { id } = instance;
    if (this.runtime.isRunning(id) && !isUpdate) throw invalid('Instance must be stopped to be rebuilt', coded('instance-running'));
    if (this.runtime.isFrozen(id)) throw invalid('A frozen instance cannot be updated. Resume or stop it');
    if (isUpdate) refuseDataLoss(instance, discarded);
  }

  /** Must be called while holding the instance's lock. */
  private async rebuild(id: number, rebuild: Rebuild): Promise<void> {
    const { image, isUpdate } = rebuild;
    const instance = this.planner.current(id);
    this.requireRebuildable(instance, rebuild);
    requireImageType(instance, image);
    const kind = image === undefined ? 'Failed rebuilding as an empty instance' : 'Failed rebuilding instance from image';
    try {
      if (!isUpdate) this.planner.refuseSnapshots(instance);
      await this.replace(instance, rebuild);
    } catch (error) {
      throw faultFrom(kind, error);
    }
    if (image !== undefined) await this.images.used(instance.project, image.fingerprint);
  }

  private async replace(instance: InstanceRecord, rebuild: Rebuild): Promise<void> {
    const { caller, image, isUpdate, kept, waitSeconds, operation, signal } = rebuild;
    const files = image === undefined ? undefined : await this.images.ensureLocal(image, operation);
    const imageKeys = await ociImageKeys(image, files);
    const home = isUpdate && imageKeys && files ? await this.planner.keptHome(instance, files, kept) : undefined;
    const plan = await this.planner.plan(instance, image, imageKeys, kept, home);
    if (files !== undefined && instance.type === 'virtual-machine')
      await requireImageDisks(files, instance.name, plan.after.expandedDevices);
    if (!this.runtime.isRunning(instance.id)) return this.writer.write(caller, plan, files, signal);
    operation.allowCancel(true);
    await this.running.write(caller, plan, files, signal, waitSeconds).finally(() => operation.allowCancel(false));
  }
}

/** A rebuild from a different image is a request to replace the system. One from its own source looks like an update of packages. */
function renewsImage({ config }: InstanceRecord, { source, x_update: isUpdate }: InstanceRebuildPost): boolean {
  const own = recordedSource(config);
  return isUpdate === true && own !== undefined && own.server === source.server && own.alias === source.alias;
}

function requireImageType({ type }: InstanceRecord, image: SourceImage | undefined): void {
  if (image !== undefined && image.type !== type)
    throw new Fault('internal', `Requested image's type "${image.type}" doesn't match instance type "${type}"`);
}
