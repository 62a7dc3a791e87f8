import { Injectable } from '@nestjs/common';
import { networkNameError } from '@incus/api/values/names.js';
import { readdir } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { type NetworkDrivers, NetworkDriversOf } from '../network-drivers.port.js';

/** Removes networks that are on the host but not in the database. Their directory distinguishes them from the host's own interfaces. */
@Injectable()
export class NetworkLeftovers {
  constructor(
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {}

  async removeAllExcept(known: ReadonlySet<string>): Promise<void> {
    const names = await readdir(this.settings.paths.networks).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') this.log.error({ err: error }, 'could not look for leftovers of networks');
      return [];
    });
    // The first type of the registry, the bridge, deletes a directory whatever it holds. So its driver is asked last.
    const drivers = [...this.drivers.values()].reverse();
    for (const name of names) {
      if (known.has(name) || networkNameError(name) !== undefined) continue;
      try {
        for (const driver of drivers) await driver.removeLeftovers?.(name);
        this.log.info({ network: name }, 'removed leftovers of a network');
      } catch (error) {
        this.log.error({ err: error, network: name }, 'could not remove leftovers of a network; the next start retries it');
      }
    }
  }
}
