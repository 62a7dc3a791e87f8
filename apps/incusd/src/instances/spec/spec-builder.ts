import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { ContainerSpec, InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { Settings } from '../../config/settings.js';
import { type InstanceVolume, InstanceVolumes } from '../../storage/instance-volumes.port.js';
import { refuseUnsupportedRun } from '../admission/config-checks.js';
import { statSource } from '../devices/host/disk-sources.js';
import { DiskSpecs, limitsOf } from '../devices/disk/disk-specs.js';
import { machineHardware } from '../devices/host/host-hardware.js';
import { HostSources } from '../devices/host/host-sources.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { buildSpec, attachedDisks, hasGuestApi, instanceKey, isDiskRequired, nicNames, rootDisk } from '../core/instance-spec.js';
import { attachedNics } from '../devices/nic/attached-nics.js';
import { NicSpecs } from '../devices/nic/nic-specs.js';
import { proxySpecs } from '../devices/proxy/proxy-specs.js';
import { type HostNaming, withHostNames } from './volatile-keys.js';

/** Turns an instance's configuration into what its driver needs, looking up pools, networks and host paths. */
@Injectable()
export class SpecBuilder {
  constructor(
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Inject(NicSpecs) private readonly nics: NicSpecs,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
    @Settings private readonly settings: Settings,
    @Inject(HostSources) private readonly host: HostSources,
    @Inject(DiskSpecs) private readonly disks: DiskSpecs,
  ) {}

  volumeOf(instance: Pick<InstanceRecord, 'project' | 'name' | 'type' | 'expandedDevices'>): InstanceVolume {
    const { pool = '', size, 'size.state': stateSize } = rootDisk(instance.expandedDevices)[1];
    const { project, name, type } = instance;
    return { pool, project, name, key: instanceKey(project, name), type, size, stateSize };
  }

  /** Whether other members see its volume, too. */
  isShared(instance: Pick<InstanceRecord, 'project' | 'name' | 'type' | 'expandedDevices'>): boolean {
    return this.volumes.isShared(this.volumeOf(instance));
  }

  /** As {@link withHostNames}, with the virtual functions that some interfaces are. @throws Fault when none is free */
  async withHostNames(
    instance: InstanceRecord,
    naming: HostNaming,
    known: (device: string) => string | undefined,
  ): Promise<InstanceRecord> {
    const functions = await this.nics.functions(instance, (device) => known(device) !== undefined);
    return withHostNames(instance, naming, (device) => known(device) ?? functions.get(device));
  }

  /**
   * Everything resolved and checked: for a start or a live change.
   *
   * @param leaseEpoch Of the runtime, from before it was certain that the instance is this member's. For a start.
   * @throws Fault naming the device
   */
  async complete(instance: InstanceRecord, leaseEpoch = ''): Promise<InstanceSpec> {
    refuseUnsupportedRun(instance.expandedConfig);
    const idmap = this.idMaps.of(instance.type, instance.expandedConfig);
    const volume = this.volumeOf(instance);
    const volumePath = this.volumes.path(volume);
    const { sharesKernel } = INSTANCE_TYPES[instance.type];
    const sources = sharesKernel
      ? await this.filesystems(instance, idmap, volumePath)
      : { ...(await this.disks.of(instance, volumePath)), ...(await machineHardware(this.host.hardware, instance)) };
    const names = nicNames(instance.expandedDevices, instance.expandedConfig);
    const nics: NicSpec[] = [];
    const attached = attachedNics(instance.expandedDevices);
    for (const [name, device] of attached) nics.push(await this.nics.complete(instance, name, device, names.get(name) ?? name));
    return buildSpec(instance, {
      volumePath,
      idmap,
      ...sources,
      nics,
      leaseEpoch: this.volumes.isShared(volume) ? leaseEpoch : undefined,
      proxies: proxySpecs(instance),
    });
  }

  /** Without looking anything up: enough to talk about an instance that already runs. */
  known(instance: InstanceRecord): InstanceSpec {
    const names = nicNames(instance.expandedDevices, instance.expandedConfig);
    const nics = attachedNics(instance.expandedDevices).map(([device, nic]) =>
      this.nics.known(instance, device, nic, names.get(device) ?? device),
    );
    return buildSpec(instance, {
      volumePath: this.volumes.path(this.volumeOf(instance)),
      idmap: this.idMaps.of(instance.type, instance.expandedConfig),
      mounts: [],
      nics,
      proxies: [],
    });
  }

  /** Mounts of a container besides its root file system, and the I/O limits of its disks. */
  private async filesystems(
    instance: InstanceRecord,
    idmap: readonly IdRange[],
    volumePath: string,
  ): Promise<Pick<ContainerSpec, 'mounts' | 'limited' | 'datasets'>> {
    const mounts: MountSpec[] = [
      ...(hasGuestApi(instance.expandedConfig) ? [guestApiMount(this.settings.paths.guestApi)] : []),
      ...(await this.host.nodes(instance, idmap)),
    ];
    const limited = [{ path: volumePath, limits: limitsOf(rootDisk(instance.expandedDevices)[1]) }];
    for (const [name, device] of attachedDisks(instance.expandedDevices)) {
      const mount = await this.mount(instance, name, device);
      if (mount === undefined) continue;
      mounts.push(mount);
      limited.push({ path: pathOf(mount), limits: limitsOf(device) });
    }
    const isLimited = ({ limits }: (typeof limited)[number]): boolean => Object.keys(limits).length > 0;
    const datasets = await this.datasets(instance);
    if (datasets.length > 0 && idmap.length === 0) throw invalid('Volumes with zfs.delegate need an unprivileged container');
    if (datasets.length > 0 && !mounts.some(({ target }) => target === ZFS_CONTROL.target)) mounts.push(ZFS_CONTROL);
    return { mounts, limited: limited.filter(isLimited), datasets };
  }

  /** The delegated volumes that a container may write to as a whole. */
  private async datasets(instance: InstanceRecord): Promise<string[]> {
    const datasets: string[] = [];
    for (const { type, pool = '', source = '', readonly, attached } of Object.values(instance.expandedDevices)) {
      if (type !== 'disk' || pool === '' || source.includes('/') || isTrue(readonly) || isFalse(attached)) continue;
      const volume = source === '' ? this.volumeOf(instance) : ({ pool, project: instance.project, type: 'custom', name: source } as const);
      const dataset = await this.volumes.delegate(volume);
      if (dataset !== undefined) datasets.push(dataset);
    }
    return datasets;
  }

  private async mount(instance: InstanceRecord, name: string, device: Readonly<Record<string, string>>): Promise<MountSpec | undefined> {
    // Where it was configured before paths were asked for: it would cover the root.
    if (!device['path']) throw invalid(`Failed to start device "${name}": "path" is missing. Set it, or remove the device`);
    const { path, isUnmapped = false, ...source } = await this.sourceOf(instance, name, device);
    const found = await statSource(name, path);
    if (found === undefined) {
      if (!isDiskRequired(device)) return undefined;
      throw new Fault('invalid', `Failed to start device "${name}": Missing source path "${device['source'] ?? ''}" for disk "${name}"`);
    }
    const pool = device['pool'] ?? '';
    const readonly = isTrue(device['readonly']);
    const isDisk = pool === '' && found.isBlockDevice();
    return {
      device: name,
      ...(isDisk ? this.host.filesystem(instance, name, path, readonly) : source),
      // As for the contract, a path without a slash begins at the root too.
      target: join('/', device['path'] ?? ''),
      readonly,
      recursive: isTrue(device['recursive']),
      isFile: !isDisk && !found.isDirectory(),
      // Host paths keep the host's ids unless shifting was asked for; a pool's own volumes belong to the instance.
      idmapped: (pool !== '' && !isUnmapped) || isTrue(device['shift']),
      options: [...(device['raw.mount.options'] ?? '').split(','), device['propagation'] ?? ''].filter((option) => option !== ''),
    };
  }

  /** What is mounted, and at which path of the host it can be looked at. */
  private async sourceOf(
    instance: InstanceRecord,
    name: string,
    device: Readonly<Record<string, string>>,
  ): Promise<Pick<MountSpec, 'source' | 'made'> & { readonly path: string; readonly isUnmapped?: boolean }> {
    const source = device['source'] ?? '';
    const pool = device['pool'] ?? '';
    if (pool !== '') {
      const [volume = '', ...inside] = source.split('/');
      const { path, isUnmapped } = await this.volumes.custom(pool, instance.project, volume);
      if (inside.length === 0) return { path, isUnmapped, source: path };
      return { path: join(path, ...inside), isUnmapped, ...this.host.part(instance, name, path, inside.join('/')) };
    }
    if (
      source.startsWith('tmpfs:') ||
      source.startsWith('ceph:') ||
      source.startsWith('cephfs:') ||
      source.startsWith('cloud-init:') ||
      source.startsWith('agent:')
    ) {
      throw notImplemented(`disk source ${source.split(':')[0] ?? ''} (device "${name}")`);
    }
    if (!source.startsWith('/')) throw invalid(`Invalid source "${source}" of disk "${name}"`);
    return { path: source, source, ...this.host.confined(instance, name, device) };
  }
}

/** Where the host has what is mounted, before anything is made for the instance. */
function pathOf({ source, made }: MountSpec): string {
  if (made?.kind === 'part') return made.directory;
  return made?.kind === 'filesystem' ? made.blockDevice : source;
}

/** The folder, not the socket in it: the next start of the daemon makes another socket. */
const guestApiMount = (source: string): MountSpec => ({
  ...{ device: 'guestapi', source, target: '/dev/incus', readonly: true, recursive: false, isFile: false, idmapped: false, options: [] },
});

const ZFS_CONTROL: MountSpec = {
  ...{ device: 'zfs.delegate', source: '/dev/zfs', target: '/dev/zfs' },
  ...{ readonly: false, recursive: false, isFile: true, idmapped: false, options: [] },
};
