import { join, relative } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { allowedDiskParent } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { MadeSource, Subdirectory } from '@incus/drivers/instance/spec/made-source.js';
import { instanceKey } from '../../../access/qualified-names.js';

type Instance = Pick<InstanceRecord, 'project' | 'name'>;

/** A source that the driver creates at `source` before it mounts it. */
interface Made<Kind extends MadeSource> {
  readonly source: string;
  readonly made: Kind;
}

/** Describes the disk sources that cannot be mounted directly: subdirectories, and file systems on block devices. */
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
    return this.part(instance, name, parent, relative(parent, source) || '.');
  }

  /** `path` below `directory`. */
  part(instance: Instance, name: string, directory: string, path: string): Made<Subdirectory> {
    return { source: this.pathOf(instance, name), made: { kind: 'part', directory, path } };
  }

  /** The file system on a block device. */
  filesystem(instance: Instance, name: string, blockDevice: string, readonly: boolean): Made<MadeSource> {
    return { source: this.pathOf(instance, name), made: { kind: 'filesystem', blockDevice, readonly } };
  }

  private pathOf({ project, name }: Instance, device: string): string {
    return join(this.devicesDir, instanceKey(project, name), `disk.${encodeURIComponent(device)}`);
  }
}
