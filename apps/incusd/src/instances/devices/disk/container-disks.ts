import { join } from 'node:path';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import type { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { rootDisk } from '../../core/device-selectors.js';
import { rootVolumeOf } from '../../core/root-volume.js';
import { statSource } from '../host/stat-source.js';
import { attachedDisks, isDiskRequired } from './disk-selectors.js';
import type { DiskSources } from './disk-sources.js';
import { limitsOf } from './io-limits.js';
import { isCephfsDisk, isTmpfsDisk } from '@incus/api/devices/devices.js';
import { isReadonlyDisk, mountWordsOf } from '@incus/api/devices/mount-options.js';
import { chosenOwnership, newDirectoryMode, rootOwnership } from './initial-ownership.js';
import { pathOf, RenderedDisks } from './rendered-disks.js';

/** Turns the disk devices of a container into mounts, I/O limits and delegated datasets. */
export class ContainerDisks {
  private readonly rendered = new RenderedDisks();

  constructor(
    private readonly volumes: InstanceVolumes,
    private readonly sources: DiskSources,
  ) {}

  /** @throws Fault naming the device */
  async addTo(spec: ContainerSpec, instance: InstanceRecord, applied?: ContainerSpec): Promise<ContainerSpec> {
    const { volumePath, idmap } = spec;
    // A change of `security.privileged` waits for the next start.
    const running = applied && instance.config['volatile.idmap.current'];
    const hasIdMap = running === undefined ? idmap.length > 0 : running !== '[]';
    const mounts = [...spec.mounts];
    const limited = [...blockNodeLimits(spec, instance), { path: volumePath, limits: limitsOf(rootDisk(instance.expandedDevices)[1]) }];
    for (const [name, device] of attachedDisks(instance.expandedDevices)) {
      const mount = (await this.rendered.kept(applied?.mounts, [name, device])) ?? (await this.mount(spec, instance, name, device));
      if (mount === undefined) continue;
      // A privileged container has no ID map, and LXC refuses an idmapped mount without one.
      mounts.push(this.rendered.note({ ...mount, idmapped: mount.idmapped && hasIdMap }, [name, device], pathOf(mount)));
      limited.push({ path: pathOf(mount), limits: limitsOf(device) });
    }
    const isLimited = ({ limits }: (typeof limited)[number]): boolean => Object.keys(limits).length > 0;
    const datasets = await this.datasets(instance);
    if (datasets.length > 0 && idmap.length === 0) throw invalid('Volumes with zfs.delegate need an unprivileged container');
    if (datasets.length > 0 && !mounts.some(({ target }) => target === ZFS_CONTROL.target)) mounts.push(ZFS_CONTROL);
    return { ...spec, mounts, limited: limited.filter(isLimited), datasets };
  }

  /** Delegates the ZFS volumes that the container mounts whole and writable. @returns Their datasets. */
  private async datasets(instance: InstanceRecord): Promise<string[]> {
    const datasets: string[] = [];
    for (const device of Object.values(instance.expandedDevices)) {
      const { type, pool = '', source = '', attached } = device;
      if (type !== 'disk' || pool === '' || source.includes('/') || isReadonlyDisk(device) || isFalse(attached)) continue;
      const volume = source === '' ? rootVolumeOf(instance) : ({ pool, project: instance.project, type: 'custom', name: source } as const);
      const dataset = await this.volumes.delegate(volume);
      if (dataset !== undefined) datasets.push(dataset);
    }
    return datasets;
  }

  private async mount(
    spec: ContainerSpec,
    instance: InstanceRecord,
    name: string,
    device: Readonly<Record<string, string>>,
  ): Promise<MountSpec | undefined> {
    // Earlier versions accepted a volume without a path, which would be mounted over the root.
    if (!device['path']) throw invalid(`Failed to start device "${name}": "path" is missing. Set it, or remove the device`);
    const common = {
      device: name,
      // As in Incus, a relative path starts at the root.
      target: join('/', device['path']),
      readonly: isReadonlyDisk(device),
      recursive: isTrue(device['recursive']),
      options: mountWordsOf(device),
    };
    if (isTmpfsDisk(device)) return { ...common, ...this.sources.tmpfs(spec, name, device), isFile: false, idmapped: false };
    if (isCephfsDisk(device))
      return { ...common, ...this.sources.cephfs(spec, name, device), isFile: false, idmapped: isTrue(device['shift']) };
    const { path, isUnmapped = false, ...source } = await this.sourceOf(spec, name, device);
    const found = await statSource(name, path);
    const createsSource = isTrue(device['source.create']);
    const isCreated = createsSource || (source.made?.kind === 'part' && source.made.missing !== undefined);
    if (found === undefined && !isCreated) {
      if (!isDiskRequired(device)) return undefined;
      throw new Fault(
        'invalid',
        `Failed to start device "${name}": Missing source path "${device['source'] ?? ''}" for disk "${name}"`,
        coded('no-source-path'),
      );
    }
    const pool = device['pool'] ?? '';
    const isDisk = pool === '' && found?.isBlockDevice() === true;
    return {
      ...common,
      ...(isDisk ? this.sources.filesystem(instance, name, device) : source),
      ...(createsSource && !isDisk ? { createsSource } : {}),
      ...(device['shift'] === 'auto' && !isDisk ? { shiftsIfPossible: true } : {}),
      isFile: !isDisk && found?.isDirectory() === false,
      // Host paths keep the host's IDs unless `shift` is set. Custom volumes are mapped to the IDs of the instance.
      idmapped: (pool !== '' && !isUnmapped) || isTrue(device['shift']),
    };
  }

  /** The source of the mount, and the host path at which it can be inspected. */
  private async sourceOf(
    instance: ContainerSpec,
    name: string,
    device: Readonly<Record<string, string>>,
  ): Promise<Pick<MountSpec, 'source' | 'made'> & { readonly path: string; readonly isUnmapped?: boolean }> {
    const source = device['source'] ?? '';
    const pool = device['pool'] ?? '';
    if (pool !== '') {
      const [volume = '', ...inside] = source.split('/');
      const { path, isUnmapped } = await this.volumes.custom(pool, instance.project, volume);
      if (inside.length === 0) return { path, isUnmapped, source: path };
      const stored = isUnmapped ? instance.idmap : [];
      const missing = isDiskRequired(device)
        ? { ...rootOwnership(stored, newDirectoryMode(instance.config)), ...chosenOwnership(device, stored) }
        : undefined;
      return { path: join(path, ...inside), isUnmapped, ...this.sources.part(instance, name, path, inside.join('/'), missing) };
    }
    if (source.startsWith('ceph:') || source.startsWith('cloud-init:') || source.startsWith('agent:')) {
      throw notImplemented(`disk source ${source.split(':')[0] ?? ''} (device "${name}")`);
    }
    if (!source.startsWith('/')) throw invalid(`Invalid source "${source}" of disk "${name}"`);
    return { path: source, source, ...this.sources.confined(instance, name, device) };
  }
}

/** The I/O limits of the `unix-block` devices, whose nodes the spec has already. */
const blockNodeLimits = ({ mounts }: ContainerSpec, { expandedDevices }: InstanceRecord): ContainerSpec['limited'] =>
  mounts.flatMap(({ device, made }) => {
    const options = expandedDevices[device];
    return made?.kind === 'node' && options?.['type'] === 'unix-block'
      ? [{ number: `${made.major}:${made.minor}`, limits: limitsOf(options) }]
      : [];
  });

const ZFS_CONTROL: MountSpec = {
  ...{ device: 'zfs.delegate', source: '/dev/zfs', target: '/dev/zfs' },
  ...{ readonly: false, recursive: false, isFile: true, idmapped: false, options: [] },
};
