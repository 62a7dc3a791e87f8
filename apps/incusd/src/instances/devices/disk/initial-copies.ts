import { faultFrom } from '@incus/base/fault.js';
import { isSame } from '@incus/api/devices/option-checks.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { copyInitialFiles, isFilled, isUntouched } from '@incus/drivers/instance/lxc/initial-copy.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { attachedDisks } from './disk-selectors.js';
import { chosenOwnership, LISTABLE, newDirectoryMode, rootOwnership } from './initial-ownership.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { chmod } from '@incus/drivers/host/lanes/files.js';

/** Fills the empty volumes of disks with `initial.copy`, and lets all users of an application container list a new volume. */
export class InitialCopies {
  constructor(
    private readonly volumes: InstanceVolumes,
    private readonly sidecarPath: string,
  ) {}

  /** @param running The instance before a live update, whose disks are mounted already. @throws Fault naming the device */
  async fill(spec: ContainerSpec, instance: InstanceRecord, running: InstanceRecord | undefined): Promise<void> {
    for (const [name, disk] of attachedDisks(instance.expandedDevices)) {
      if (!disk['pool'] || isSame(disk, running?.expandedDevices[name])) continue;
      if (isApplication(spec.config)) await this.makeListable(spec, disk);
      if (!isTrue(disk['initial.copy'])) continue;
      await this.fillOne(spec, name, disk).catch((error: unknown) => {
        throw faultFrom(`Failed to copy the container's files into the volume of device ${quote(name)}`, error);
      });
    }
  }

  private async makeListable(
    { project, id: instanceId }: ContainerSpec,
    { pool = '', source: name = '' }: Readonly<ConfigMap>,
  ): Promise<void> {
    if (name.includes('/')) return;
    // With `isWhole`, the volume would be recorded as filled.
    await this.volumes.fillOnce({ pool, project, name, isWhole: false, instanceId }, (volume, config) => ({
      isDone: async () => Boolean(config['initial.mode']) || !(await isUntouched(volume)),
      async run() {
        // A different container may have filled it since.
        if (await isUntouched(volume)) await chmod(volume, LISTABLE);
        return false;
      },
    }));
  }

  private async fillOne(spec: ContainerSpec, device: string, disk: Readonly<ConfigMap>): Promise<void> {
    const { project, rootfsPath, idmap, id: instanceId } = spec;
    const [name = '', ...inside] = (disk['source'] ?? '').split('/');
    const path = inside.join('/');
    await this.volumes.fillOnce({ pool: disk['pool'] ?? '', project, name, isWhole: path === '', instanceId }, (volume, config) => {
      const stored = isTrue(config['security.unmapped']) ? idmap : [];
      const copy = {
        sidecarPath: this.sidecarPath,
        root: { rootfsPath, idmap: stored },
        mount: { device, target: disk['path'] ?? '' },
        volume,
        path,
        defaults: rootOwnership(stored, newDirectoryMode(spec.config)),
        chosen: { ...(path === '' ? chosenOwnership(config, []) : {}), ...chosenOwnership(disk, stored) },
      };
      return { isDone: () => isFilled(copy), run: () => copyInitialFiles(copy) };
    });
  }
}
