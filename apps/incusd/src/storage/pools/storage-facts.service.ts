import { Inject, Injectable } from '@nestjs/common';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { PoolMounts } from './pool-mounts.js';
import { StorageDrivers, StorageDriversOf } from './storage-drivers.js';
import type { StorageDriverFact, StorageFacts } from './storage-facts.port.js';

const factOf = ({ definition: { name, remote }, version }: StorageDriver): StorageDriverFact => ({ name, version, remote });

@Injectable()
export class StorageFactsService implements StorageFacts {
  constructor(
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  available(): readonly StorageDriverFact[] {
    return this.drivers.all.map(factOf);
  }

  used(): readonly StorageDriverFact[] {
    const used = this.mounts.driversInUse();
    return this.drivers.all.filter((driver) => used.has(driver.definition.name)).map(factOf);
  }
}
