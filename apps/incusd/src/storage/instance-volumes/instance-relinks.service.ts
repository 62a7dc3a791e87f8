import { Inject, Injectable } from '@nestjs/common';
import { InstanceLinks } from './instance-links.js';
import type { InstanceVolume } from './instance-volumes.port.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { configOf } from './instance-volumes.service.js';

/** Links volumes that were recovered or taken over. */
@Injectable()
export class InstanceRelinks {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceLinks) private readonly links: InstanceLinks,
  ) {}

  /** Creates the links to the volume and its snapshots, and applies its quota. Safe to repeat. */
  async relink(volume: InstanceVolume): Promise<void> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    const ref = { type: volume.type, diskName: volume.key };
    await this.links.link(volume, driver.volumes.path(spec, ref));
    await this.links.followSnapshots(volume, driver.snapshots.directory(spec, ref));
    await driver.volumes.setSize(spec, { ...ref, config: configOf(volume, spec) });
  }
}
