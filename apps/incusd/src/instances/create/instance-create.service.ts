import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom, invalid, notImplemented } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { architectureId, architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { withInstanceType } from '@incus/api/instances/instance-type.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { expand, findInstance, insertInstance, type NewInstance } from '@incus/db/repositories/instances.repository.js';
import { effectiveProject, getProject, type ProjectRecord } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import { type Caller, link } from '../../access/caller.js';
import { demandReferences } from '../../access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { ImageSource, isRemote, type SourceImage } from '../../images/image-source.port.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { StoreOf } from '../../store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { InstancePlaces } from '../intents/instance-places.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { withImageDefaults } from '../core/image-defaults.js';
import { ImageDisks } from './image-disks.service.js';
import { eventOf } from '../core/instance-events.js';
import { InstancePowerService } from '../lifecycle/instance-power.service.js';
import { instanceKey } from '../../access/qualified-names.js';
import { rootDisk } from '../core/device-selectors.js';
import { missingVolatile } from '../devices/device-rules.js';
import type { DeviceOwner } from '../devices/device-type.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { PendingNames } from '../core/pending-names.js';
import { randomMac } from '../devices/nic/random-mac.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { unpackProgressOn } from './unpack-progress.js';
import { admit, layered } from '../admission/instance-admission.js';

/** Everything decided about a new instance before anything is done. */
interface Plan {
  readonly instance: NewInstance;
  readonly volume: InstanceVolume;
  readonly volumeConfig: Readonly<Record<string, string>>;
  readonly nics: DeviceOwner;
  readonly image: SourceImage | undefined;
  readonly ownerUid: number;
  readonly start: boolean;
}

/**
 * `POST /1.0/instances`.
 *
 * The directory is made first and the row last, so that an instance either exists completely or not at all; a note in
 * the member's own database tells the next start which directory a crash left behind.
 */
@Injectable()
export class InstanceCreateService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancePlaces) private readonly places: InstancePlaces,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(ImageDisks) private readonly imageDisks: ImageDisks,
    @ImageSource private readonly images: ImageSource,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @MemberNameOf private readonly memberName: MemberName,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  async create(caller: Caller, asked: InstancesPost): Promise<Operation> {
    const post = withInstanceType(asked);
    const image = await this.imageOf(caller, post);
    const plan = await this.plan(caller, post, image);
    const { project, name, profiles } = plan.instance;
    const giveUpName = this.names.reserve(project.name, name);
    return this.operations.begin(caller, {
      description: 'Creating instance',
      project: project.name,
      resources: { instances: [link(project.name, 'instances', name)] },
      run: async (operation, signal) => {
        try {
          // What was promised stays in later plans: the name, and the profiles.
          const promised = { ...post, name, profiles: [...profiles] };
          if (!isRemote(post.source)) return await this.carryOut(caller, promised, plan, operation, signal);
          const obtained = await this.images.obtain(caller, post.source, post.type, operation, signal);
          await this.carryOut(caller, promised, await this.plan(caller, promised, obtained), operation, signal);
        } finally {
          giveUpName();
        }
      },
    });
  }

  private async imageOf(caller: Caller, post: InstancesPost): Promise<SourceImage | undefined> {
    const { type } = post.source;
    // That of another server is looked for while the operation runs.
    if (type === 'none' || isRemote(post.source)) return undefined;
    if (type === 'image') return this.images.find(caller, post.source);
    if (type === 'migration') throw notImplemented(`instance source type "${type}"`);
    throw invalid(`Unknown source type ${type}`);
  }

  /** @param disks For volumes that were just made of the image. */
  private async plan(caller: Caller, post: InstancesPost, image: SourceImage | undefined, disks: DevicesMap = {}): Promise<Plan> {
    const type = post.type === '' ? (image?.type ?? 'container') : post.type;
    if (image !== undefined && image.type !== type)
      throw invalid('Requested image\'s type "' + image.type + '" doesn\'t match instance type "' + type + '"');
    const name = post.name === '' ? this.names.free(caller.project) : post.name;
    requireName(instanceNameError, name);
    await this.checks.runnable(type);
    await this.checks.raw(post);
    const architecture = architectureName(
      post.architecture !== '' ? post.architecture : (image?.architecture ?? architectureOfNode(process.arch)),
    );
    return this.store.read((view): Plan => {
      const project = projectOf(view, caller.project);
      if (findInstance(view, project.name, name) !== undefined) throw conflict(`Instance "${name}" already exists`);
      const profileProject = effectiveProject(view, project.name, 'profiles');
      const profileNames = post.profiles ?? image?.profiles ?? ['default'];
      demandReferences(view, caller, project.name, { devices: post.devices, profiles: profileNames });
      const profiles = requestedProfiles(view, profileProject, profileNames);
      const own = withImageDefaults({ ...post, devices: { ...post.devices, ...disks } }, profiles, image);
      const expanded = expand(own, profiles);
      admit(view, this.checks, { project: project.name, name, type, nodeId: this.thisMember.id, ...layered(own, expanded) });
      const devices = expanded.devices;
      const instance = this.newInstance(own, { project, profileProject, name, type, architecture, profileNames, image, expanded });
      const [, root] = rootDisk(devices);
      const { pool = '', size, 'size.state': stateSize } = root;
      this.volumes.checkPool(pool);
      const volume: InstanceVolume = { pool, project: project.name, name, key: instanceKey(project.name, name), type, size, stateSize };
      const nics = { project: project.name, name, expandedDevices: devices, expandedConfig: { ...expanded.config, ...instance.config } };
      return {
        instance,
        nics,
        volume,
        volumeConfig: initialConfig(root),
        image,
        ownerUid: this.idMaps.rootUid(type, expanded.config),
        start: post.start,
      };
    });
  }

  private newInstance(
    post: InstancesPost,
    chosen: {
      readonly project: ProjectRecord;
      readonly profileProject: string;
      readonly name: string;
      readonly type: InstanceType;
      readonly architecture: string;
      readonly profileNames: readonly string[];
      readonly image: SourceImage | undefined;
      readonly expanded: { readonly config: Record<string, string>; readonly devices: Record<string, Record<string, string>> };
    },
  ): NewInstance {
    const { image, expanded } = chosen;
    const map = idmapJson(this.idMaps.of(chosen.type, expanded.config));
    const imageKeys = Object.fromEntries(Object.entries(image?.properties ?? {}).map(([key, value]) => [`image.${key}`, value]));
    const uuid = randomUUID();
    return {
      project: chosen.project,
      profileProject: chosen.profileProject,
      nodeId: this.thisMember.id,
      name: chosen.name,
      type: chosen.type,
      architecture: architectureId(chosen.architecture),
      ephemeral: post.ephemeral,
      description: post.description,
      createdAt: new Date().toISOString(),
      profiles: chosen.profileNames,
      devices: post.devices,
      config: keysOfType(chosen.type, {
        ...imageKeys,
        ...post.config,
        ...(image === undefined ? {} : { 'volatile.base_image': image.fingerprint }),
        'volatile.apply_template': 'create',
        'volatile.cloud-init.instance-id': randomUUID(),
        'volatile.idmap.base': '0',
        'volatile.idmap.next': map,
        'volatile.last_state.idmap': '[]',
        'volatile.uuid': uuid,
        'volatile.uuid.generation': uuid,
        ...missingVolatile(expanded.devices, expanded.config, () => this.store.readNow((view) => randomMac(view, chosen.project.name))),
      }),
    };
  }

  private async carryOut(caller: Caller, post: InstancesPost, first: Plan, operation: Operation, signal: AbortSignal): Promise<void> {
    const { instance, image } = first;
    const files = image === undefined ? undefined : await this.images.ensureLocal(image, operation);
    const plan = await Undo.run(async (undo) => {
      const vm = { name: instance.name, pool: first.volume.pool, devices: first.nics.expandedDevices };
      const hasDisks = files !== undefined && instance.type === 'virtual-machine';
      const disks = hasDisks ? await this.imageDisks.create(caller, files, vm, { undo, operation, signal }) : {};
      const complete = Object.keys(disks).length === 0 ? first : await this.plan(caller, post, image, disks);
      await this.make(caller, complete, files, operation, signal);
      return complete;
    });
    if (image !== undefined) await this.images.used(instance.project.name, image.fingerprint);
    if (!plan.start) return this.devices.attach(plan.nics);
    const record = await this.store.read((view) => findInstance(view, instance.project.name, instance.name));
    if (record !== undefined)
      await this.power.apply(caller, record, { action: 'start', timeout: -1, force: false, stateful: false }, signal);
  }

  private async make(caller: Caller, plan: Plan, files: ImageFiles | undefined, operation: Operation, signal: AbortSignal): Promise<void> {
    const { instance, volume } = plan;
    await this.places.creation(volume, async (undo) => {
      const config = this.volumes.initialConfig(volume, plan.volumeConfig);
      await this.volumes.create({ ...volume, config }, files, plan.ownerUid, unpackProgressOn(operation), signal);
      undo.add('remove the volume', () => this.volumes.remove(volume));
      if (signal.aborted) throw new Fault('internal', 'Cancelled');
      await this.devices.reserve(plan.nics, undo);
      await this.store.transaction(async (tx) => {
        await insertInstance(tx, instance);
        await this.volumes.insert(tx, volume, plan.volumeConfig);
        const context = { type: instance.type, 'storage-pool': volume.pool, location: this.memberName() };
        tx.emit(eventOf(caller, 'instance-created', { project: instance.project.name, name: instance.name }, context));
      });
    });
  }
}

/** `initial.*` keys of the root disk become the new volume's configuration. */
const initialConfig = (root: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(
    Object.entries(root)
      .filter(([key]) => key.startsWith('initial.'))
      .map(([key, value]) => [key.slice('initial.'.length), value]),
  );

function projectOf(view: View, name: string): ProjectRecord {
  try {
    return getProject(view, name);
  } catch (error) {
    throw faultFrom('Failed loading project', error);
  }
}
