import { Inject, Injectable } from '@nestjs/common';
import { EVERYDAY, Fault, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { keysOfType } from '@incus/api/instances/instance-config.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { expand, inheritedBy, findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { IMAGE_CONFIG_KEY, isApplication } from '@incus/api/instances/oci-config.js';
import { runtimeConfigOfImage, runtimeConfigOfVolume } from '@incus/drivers/image/packing/runtime-config.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import { randomUUID } from 'node:crypto';
import type { SourceImage } from '../images/image-source.port.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { withImageDefaults } from '../core/image-defaults.js';
import { idmapJson } from '../id-maps/id-map-json.js';
import { withImageKeys, withImageRecord } from '../oci/image-keys.js';
import { type KeptHome, keptHome } from '../oci/kept-home.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { admit, layered } from '../admission/instance-admission.js';
import { ForeignObjects } from '../../storage/core/foreign-objects.port.js';
import { HostPaths } from '../devices/host-paths.js';

export interface RebuildPlan {
  readonly instance: InstanceRecord;
  /** The instance as it will be stored. */
  readonly after: InstanceRecord;
  readonly volume: InstanceVolume;
  readonly ownerUid: number;
  /** The directory that the new root disk gets from the old one. */
  readonly carried?: string | undefined;
}

/** Computes the configuration of a rebuilt instance, and checks that its volume may be replaced. */
@Injectable()
export class RebuildPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  /** @throws Fault `not-found` */
  current(id: number): InstanceRecord {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    return instance;
  }

  /** Incus refuses containers with snapshots, although our drivers keep them. @throws Fault */
  refuseSnapshots({ type, project, name }: InstanceRecord): void {
    if (type === 'container' && this.store.readNow((view) => listInstanceSnapshotNames(view, project, name)).length > 0)
      throw new Fault('internal', 'Cannot remove a volume that has snapshots', EVERYDAY);
  }

  /** @param files Of an OCI image. @param kept The keys that the user sets. */
  async keptHome(instance: InstanceRecord, files: ImageFiles, kept: readonly string[]): Promise<KeptHome | undefined> {
    if (!isApplication(instance.config) || kept.includes('environment.HOME')) return undefined;
    const volume = this.specs.volumeOf(instance);
    await this.volumes.reach(volume);
    const next = await runtimeConfigOfImage(files.metadataPath);
    return next && keptHome(instance, this.volumes.path(volume), next);
  }

  /** @param image Undefined: the instance becomes empty. @param imageKeys Those of an OCI image. @throws Fault */
  async plan(
    instance: InstanceRecord,
    image: SourceImage | undefined,
    imageKeys: ConfigMap | undefined,
    kept: readonly string[],
    home: KeptHome | undefined,
  ): Promise<RebuildPlan> {
    const volume = this.specs.volumeOf(instance);
    const ownerUid = this.idMaps.rootUid(instance.type, instance.expandedConfig);
    const recorded = { ...instance, config: await this.recordedConfig(instance, volume) };
    const rebuilt = rebuiltConfig(recorded, image, idmapJson(this.idMaps.of(instance.type, instance.expandedConfig)));
    const config = { ...withImageKeys(rebuilt, instance.profileContents, imageKeys, kept), ...home?.config };
    const own = withImageDefaults({ ...instance, config }, instance.profileContents, image);
    const after = { ...instance, ...layered(own, expand(own, inheritedBy(instance))) };
    await HostPaths.during((paths) =>
      this.store.readNow((view) => admit(view, this.checks, after, { before: instance, paths, trusted: after.config })),
    );
    await this.foreign.check(volume, { action: 'replace' });
    return { instance, after, volume, ownerUid, carried: home?.path };
  }

  /** Without a record, the volume tells which keys came from the former image. */
  private async recordedConfig({ type, config }: InstanceRecord, volume: InstanceVolume): Promise<ConfigMap> {
    const isOci = type === 'container' && (isApplication(config) || config['image.type'] === 'oci');
    if (!isOci || config[IMAGE_CONFIG_KEY]) return config;
    await this.volumes.reach(volume);
    const former = await runtimeConfigOfVolume(this.volumes.path(volume));
    return former === undefined ? config : withImageRecord(config, former);
  }
}

/** The new generation ID tells the guest that its disk was replaced. */
function rebuiltConfig({ type, config }: InstanceRecord, image: SourceImage | undefined, map: string): ConfigMap {
  // The BIOS that the former image asked for may not boot the new one, which brings its own defaults.
  const isOfFormerImage = (key: string): boolean =>
    image !== undefined && key === 'security.csm' && config[key] === config[`image.defaults.${key}`];
  const kept = Object.entries(config).filter(
    ([key]) => !key.startsWith('image.') && key !== 'volatile.base_image' && !isOfFormerImage(key),
  );
  const imageKeys = Object.entries(image?.properties ?? {}).map(([key, value]) => [`image.${key}`, value] as const);
  return keysOfType(type, {
    ...Object.fromEntries([...kept, ...imageKeys]),
    ...(image === undefined ? {} : { 'volatile.base_image': image.fingerprint }),
    'volatile.apply_template': 'create',
    'volatile.idmap.next': map,
    'volatile.last_state.idmap': '[]',
    'volatile.uuid.generation': randomUUID(),
  });
}
