import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { Caller } from '../../core/access/caller.js';
import { ImageSource, isRemote, type SourceImage } from '../images/image-source.port.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { rootDisk } from '../core/device-selectors.js';
import { PendingNames } from '../core/pending-names.js';
import { CreatePlanner } from './create-planner.js';
import { ImageDisks } from './image-disks.service.js';
import type { NewInstancePlan } from './new-instance-planner.js';
import { NewInstanceWriter } from './new-instance-writer.js';
import { unpackProgressOn } from './unpack-progress.js';
import { resourcesOf } from '../core/instance-resources.js';
import { ociImageKeys } from '../oci/image-keys.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import { warnOfEmptyEgress } from '../core/lifted-egress.js';

/** The command of `native/container/idle.c`. The run's own comes by exec. */
const IDLE = { 'oci.entrypoint': '/dev/.init idle forever', 'oci.init': 'true' };

interface Creation extends InstancesPost {
  /** Of a run. It is written with the row, so no crash leaves the instance without it. */
  readonly holder: string | undefined;
}

/** `POST /1.0/instances` with a source of type `image` or `none`. */
@Injectable()
export class InstanceCreateService {
  constructor(
    @Inject(CreatePlanner) private readonly planner: CreatePlanner,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(NewInstanceWriter) private readonly writer: NewInstanceWriter,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(ImageDisks) private readonly imageDisks: ImageDisks,
    @ImageSource private readonly images: ImageSource,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  async create(caller: Caller, post: InstancesPost, holder?: string): Promise<Operation> {
    const image = await this.imageOf(caller, post);
    const plan = await this.planner.plan(caller, post, image);
    const { project, name, profiles } = plan.instance;
    warnOfEmptyEgress(caller, post.config);
    const releaseName = this.names.reserve(project.name, name);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: project.name,
      resources: resourcesOf({ project: project.name, name }),
      run: async (operation, signal) => {
        try {
          // Later plans keep the name and the profiles of the first one.
          const pinned = { ...post, name, profiles: [...profiles], holder };
          if (!isRemote(post.source)) return await this.carryOut(caller, pinned, image, plan, operation, signal);
          const obtained = await this.images.obtain(caller, post.source, post.type, operation, signal);
          await this.carryOut(caller, pinned, obtained, await this.planner.plan(caller, pinned, obtained), operation, signal);
        } finally {
          releaseName();
        }
      },
    });
  }

  private async imageOf(caller: Caller, post: InstancesPost): Promise<SourceImage | undefined> {
    const { type } = post.source;
    // An image of another server is fetched while the operation runs.
    if (type === 'none' || isRemote(post.source)) return undefined;
    if (type === 'image') return this.images.find(caller, post.source);
    if (type === 'migration') throw notImplemented(`instance source type "${type}"`);
    throw invalid(`Unknown source type ${type}`);
  }

  private async carryOut(
    caller: Caller,
    { holder, ...post }: Creation,
    image: SourceImage | undefined,
    first: NewInstancePlan,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const { instance } = first;
    const files = image === undefined ? undefined : await this.images.ensureLocal(image, operation);
    const plan = await Undo.run(async (undo) => {
      const vm = { name: instance.name, pool: first.volume.pool, devices: first.nics.expandedDevices };
      const hasDisks = files !== undefined && instance.type === 'virtual-machine';
      const disks = hasDisks ? await this.imageDisks.create(caller, files, vm, { undo, operation, signal }) : {};
      const keys = await ociImageKeys(image, files);
      const isPlanned = Object.keys(disks).length === 0 && keys === undefined;
      const config = holder === undefined || keys === undefined ? post.config : { ...post.config, ...IDLE };
      const complete = isPlanned ? first : await this.planner.plan(caller, { ...post, config }, image, disks, keys);
      await this.write(caller, holder === undefined ? complete : heldBy(holder, complete), files, operation, signal);
      return complete;
    });
    if (image !== undefined) await this.images.used(instance.project.name, image.fingerprint);
    await (post.start ? this.writer.start(caller, plan, signal) : this.writer.writePorts(plan));
  }

  private write(
    caller: Caller,
    plan: NewInstancePlan,
    files: ImageFiles | undefined,
    operation: Operation,
    signal: AbortSignal,
  ): Promise<void> {
    const { volume } = plan;
    const volumeConfig = initialConfig(rootDisk(plan.nics.expandedDevices)[1]);
    return this.writer.write(caller, plan, {
      snapshots: [],
      makeVolume: async (made) => {
        const config = this.volumes.initialConfig(volume, volumeConfig);
        await this.volumes.create({ ...volume, config }, files, plan.ownerUid, unpackProgressOn(operation), signal);
        made();
        if (signal.aborted) throw new Fault('internal', 'Cancelled');
      },
      insertVolumeRows: (tx) => this.volumes.insert(tx, volume, volumeConfig),
    });
  }
}

const heldBy = (holder: string, plan: NewInstancePlan): NewInstancePlan => ({
  ...plan,
  lifetime: (view) => ({ ...plan.lifetime(view), [LIFETIME_KEYS.holder]: holder }),
});

/** `initial.*` keys of the root disk become the new volume's configuration. */
export const initialConfig = (root: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(root)
      .filter(([key]) => key.startsWith('initial.'))
      .map(([key, value]) => [key.slice('initial.'.length), value]),
  );
