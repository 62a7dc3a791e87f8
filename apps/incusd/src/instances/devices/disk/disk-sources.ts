import { join, relative } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { fileSystemOptions, mountWordsOf, parseMountOptions } from '@incus/api/devices/mount-options.js';
import { isHarmlessMountOption } from '@incus/api/values/volume-guards.js';
import { allowedDiskParent } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { CephfsDirectory, MadeSource, Ownership, Subdirectory, Tmpfs } from '@incus/drivers/instance/spec/made-source.js';
import { instanceKey } from '../../../core/access/qualified-names.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { chosenOwnership, rootOwnership } from './initial-ownership.js';
import { cephName } from '@incus/drivers/storage/ceph/ceph-keys.js';
import { cephfsPlace, parsePlace } from '@incus/drivers/storage/cephfs/cephfs-keys.js';

type Instance = Pick<InstanceRecord, 'project' | 'name'>;

/** A source that the driver creates at `source` before it mounts it. */
interface Made<Kind extends MadeSource> {
  readonly source: string;
  readonly made: Kind;
}

/** Describes the disk sources that cannot be mounted directly: subdirectories, tmpfs, and file systems on block devices. */
export class DiskSources {
  /** @param devicesDir The driver creates the sources below it, in a directory for each instance. */
  constructor(
    private readonly store: Store,
    private readonly devicesDir: string,
  ) {}

  /**
   * Confines a host path to the directory that `restricted.devices.disk.paths` allows, so that no symbolic link leads out of it.
   * @returns Undefined if the project does not restrict paths. @throws Fault `invalid` for a path that the project does not allow
   */
  confined(instance: Instance, name: string, device: Readonly<ConfigMap>): Made<Subdirectory> | undefined {
    const source = device['source'] ?? '';
    const parent = this.store.readNow((view) => allowedDiskParent(getProject(view, instance.project).config, source));
    if (parent === '') return undefined;
    if (parent === undefined) throw invalid(`Disk source path ${quote(source)} not allowed by project for disk ${quote(name)}`);
    if (isTrue(device['shift'])) throw invalid('The "shift" property cannot be used with a restricted source path');
    if (parseMountOptions(mountWordsOf(device)).idmap !== undefined)
      throw invalid('The mount option "idmap" cannot be used with a restricted source path');
    return this.part(instance, name, parent, relative(parent, source) || '.');
  }

  /** `path` below `directory`. @param missing Lets the driver create it. */
  part(instance: Instance, name: string, directory: string, path: string, missing?: Ownership): Made<Subdirectory> {
    return { source: this.pathOf(instance, name), made: { kind: 'part', directory, path, ...(missing === undefined ? {} : { missing }) } };
  }

  /** @throws Fault `invalid` for an owner that the container does not have */
  tmpfs(spec: ContainerSpec, name: string, device: Readonly<ConfigMap>): Made<Tmpfs> {
    const { rootfsPath, idmap } = spec;
    const made: Tmpfs = {
      kind: 'tmpfs',
      bytes: parseByteSize(device['size'] ?? '') || undefined,
      defaults: rootOwnership(idmap, 0o1777),
      chosen: chosenOwnership(device, idmap),
      ...(device['source'] === 'tmpfs-overlay:' ? { over: { rootfsPath, idmap } } : {}),
    };
    return { source: this.pathOf(spec, name), made };
  }

  /** @throws Fault `invalid` for an invalid name, or a source that the project does not allow */
  cephfs(instance: Instance, name: string, device: Readonly<ConfigMap>): Made<CephfsDirectory> {
    this.confined(instance, name, device);
    const place = (device['source'] ?? '').slice('cephfs:'.length);
    const [cluster, user] = [device['ceph.cluster_name'] || 'ceph', device['ceph.user_name'] || 'admin'];
    for (const [option, error] of [
      ['source', cephfsPlace(place)],
      ['ceph.cluster_name', cephName(cluster)],
      ['ceph.user_name', cephName(user)],
    ] as const)
      if (error !== undefined) throw invalid(`Failed to start device ${quote(name)}: Invalid ${quote(option)}: ${error}`);
    return { source: this.pathOf(instance, name), made: { kind: 'cephfs', ...parsePlace(place), cluster, user } };
  }

  /** The file system on a block device. @throws Fault `invalid` for a path or an option that the project does not allow */
  filesystem(instance: Instance, name: string, device: Readonly<ConfigMap>): Made<MadeSource> {
    const blockDevice = device['source'] ?? '';
    const confined = this.confined(instance, name, device);
    const harmful = fileSystemOptions('block', mountWordsOf(device)).find((option) => !isHarmlessMountOption(option));
    if (confined !== undefined && harmful !== undefined)
      throw invalid(`The mount option ${quote(harmful)} of disk ${quote(name)} cannot be used with a restricted source path`);
    const within = confined === undefined ? {} : { within: confined.made.directory };
    return { source: this.pathOf(instance, name), made: { kind: 'filesystem', blockDevice, ...within } };
  }

  private pathOf({ project, name }: Instance, device: string): string {
    return join(this.devicesDir, instanceKey(project, name), `disk.${encodeURIComponent(device)}`);
  }
}
