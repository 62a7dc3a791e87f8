import { Inject, Injectable } from '@nestjs/common';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { replicasOf } from '@incus/db/repositories/replication/replicas.repository.js';
import { globalConfigNow, serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { tpmAuthorityOf } from '@incus/drivers/instance/qemu/devices/tpm-certificates.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import { Settings } from '../../core/config/settings.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { rootVolumeOf } from '../core/root-volume.js';
import { hasGuestApi } from '../core/security-keys.js';
import { InstanceDevices } from '../devices/instance-devices.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { bareSpec } from './bare-spec.js';
import { withoutSubvolumes } from './denied-subvolumes.js';

/** Turns the configuration of an instance into the spec for its driver. */
@Injectable()
export class SpecBuilder {
  /** IDs of instances that no other member may take. An ID is in here only while its row in `lease_exemptions` certainly exists. */
  readonly leaseExempt = new Set<number>();

  constructor(
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(InstanceDevices) private readonly devices: InstanceDevices,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Settings private readonly settings: Settings,
    @StoreOf private readonly store: Store,
  ) {}

  volumeOf(instance: Pick<InstanceRecord, 'project' | 'name' | 'type' | 'expandedDevices'>): InstanceVolume {
    return rootVolumeOf(instance);
  }

  /** Whether its root volume is on shared storage. */
  isShared(instance: Pick<InstanceRecord, 'project' | 'name' | 'type' | 'expandedDevices'>): boolean {
    return this.volumes.isShared(rootVolumeOf(instance));
  }

  /** Whether other members could start it: from shared storage, or from a copy. */
  isLeased(instance: InstanceRecord): boolean {
    if (this.leaseExempt.has(instance.id)) return false;
    return this.isShared(instance) || this.store.readNow((view) => replicasOf(view, instance.id)).length > 0;
  }

  /**
   * The spec for a start or a live update, with all pools, networks and host paths resolved and checked.
   *
   * @param leaseEpoch For a start: the runtime's epoch, read before the check that this member owns the instance.
   * @param applied For a live update: what the driver has now.
   * @throws Fault naming the device
   */
  async complete(instance: InstanceRecord, leaseEpoch = '', applied?: InstanceSpec): Promise<InstanceSpec> {
    const bare = this.withProjectRules(this.bare(instance), instance.project);
    const spec = await this.devices.render(this.withServerSettings(this.withGuestApi(bare)), instance, applied);
    return { ...spec, leaseEpoch: this.isLeased(instance) ? leaseEpoch : undefined };
  }

  /** A partial spec that needs no look at the host. It is enough for calls about an instance that already runs. */
  known(instance: InstanceRecord): InstanceSpec {
    return this.devices.renderKnown(this.bare(instance), instance);
  }

  private bare(instance: InstanceRecord): InstanceSpec {
    const idmap = this.idMaps.of(instance.type, instance.expandedConfig);
    return bareSpec(instance, this.volumes.path(rootVolumeOf(instance)), idmap);
  }

  private withProjectRules(spec: InstanceSpec, project: string): InstanceSpec {
    if (spec.type !== 'container') return spec;
    return { ...spec, config: this.store.readNow((view) => withoutSubvolumes(view, project, spec.config)) };
  }

  private withServerSettings(spec: InstanceSpec): InstanceSpec {
    const config = serverConfigNow(this.store);
    if (spec.type === 'virtual-machine') return { ...spec, tpmAuthority: tpmAuthorityOf(config) };
    const showsLaterMounts = globalConfigNow(this.store).bool('instances.disk.later_mounts');
    return { ...spec, showsLaterMounts, ...(isTrue(config['instances.lxcfs.per_instance']) ? { hasOwnLxcfs: true } : {}) };
  }

  private withGuestApi(spec: InstanceSpec): InstanceSpec {
    return spec.type === 'container' && hasGuestApi(spec.config)
      ? { ...spec, mounts: [guestApiMount(this.settings.paths.guestApi)] }
      : spec;
  }
}

/** The directory is mounted rather than the socket in it, because each start of the daemon creates a new socket. */
const guestApiMount = (source: string): MountSpec => ({
  ...{ device: 'guestapi', source, target: '/dev/incus', readonly: true, recursive: false, isFile: false, idmapped: false, options: [] },
});
