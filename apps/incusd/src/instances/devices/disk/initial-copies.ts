import { faultFrom } from '@incus/base/fault.js';
import { isSame } from '@incus/api/devices/option-checks.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { copyInitialFiles, isFilled } from '@incus/drivers/instance/lxc/initial-copy.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { attachedDisks } from './disk-selectors.js';
import { chosenOwnership, rootOwnership } from './initial-ownership.js';

/** Fills the empty volumes of disks with `initial.copy`. */
export class InitialCopies {
  constructor(
    private readonly volumes: InstanceVolumes,
    private readonly sidecarPath: string,
  ) {}

  /** @param running The instance before a live update, whose disks are mounted already. @throws Fault naming the device */
  async fill(spec: ContainerSpec, instance: InstanceRecord, running: InstanceRecord | undefined): Promise<void> {
    for (const [name, disk] of attachedDisks(instance.expandedDevices)) {
      if (!isTrue(disk['initial.copy']) || !disk['pool'] || isSame(disk, running?.expandedDevices[name])) continue;
      await this.fillOne(spec, instance.id, name, disk).catch((error: unknown) => {
        throw faultFrom(`Failed to copy the container's files into the volume of device ${quote(name)}`, error);
      });
    }
  }

  private async fillOne(
    { project, rootfsPath, idmap }: ContainerSpec,
    instanceId: number,
    device: string,
    disk: Readonly<ConfigMap>,
  ): Promise<void> {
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
        defaults: rootOwnership(stored),
        chosen: { ...(path === '' ? chosenOwnership(config, []) : {}), ...chosenOwnership(disk, stored) },
      };
      return { isDone: () => isFilled(copy), run: () => copyInitialFiles(copy) };
    });
  }
}
