import { Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { readKernelFeatures } from '@incus/drivers/host/kernel/kernel.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { type InstanceDrivers, InstanceDriversOf } from './instance-drivers.port.js';
import type { DriverFacts, DriverFactsRead } from './driver-facts.port.js';
import { StorageFacts } from '../../storage/pools/storage-facts.port.js';

/** Names of drivers as `GET /1.0` shows them. */
const DRIVER_NAMES: Readonly<Record<string, string>> = { container: 'lxc', 'virtual-machine': 'qemu' };

interface Probed extends Omit<DriverFactsRead, 'storageDrivers' | 'usedStorageDrivers'> {
  /** By instance type, why it cannot run here. */
  readonly obstacles: ReadonlyMap<string, string>;
}

/** What the drivers and the kernel can do. Asked once, and again when an instance needs what was missing. */
@Injectable()
export class DriverFactsService implements DriverFacts {
  private probed: Promise<Probed> | undefined;

  constructor(
    @InstanceDriversOf private readonly drivers: InstanceDrivers,
    @StorageFacts private readonly storage: StorageFacts,
  ) {}

  async read(): Promise<DriverFactsRead> {
    this.probed ??= this.probe();
    const { obstacles: _, ...facts } = await this.probed;
    return { ...facts, storageDrivers: this.storage.available(), usedStorageDrivers: this.storage.used() };
  }

  /** Why instances of a type cannot run on this member; undefined when they can. */
  async obstacle(type: string): Promise<string | undefined> {
    this.probed ??= this.probe();
    return (await this.probed).obstacles.get(type);
  }

  /** @throws Fault `invalid` when instances of a type cannot run on this member */
  async requireType(type: string): Promise<void> {
    if ((await this.obstacle(type)) === undefined) return;
    // It may have been installed since.
    this.probed = undefined;
    const obstacle = await this.obstacle(type);
    if (obstacle !== undefined) throw invalid(`Instance type ${quote(type)} is not supported on this server: ${obstacle}`);
  }

  private async probe(): Promise<Probed> {
    const probes = await Promise.all(
      [...this.drivers].map(async ([type, driver]) => ({ type, name: DRIVER_NAMES[type] ?? type, probe: await driver.probe() })),
    );
    const missing = Object.keys(INSTANCE_TYPES).filter((type) => !this.drivers.has(type));
    const usable = probes.filter(({ probe }) => probe.usable);
    return {
      instanceDrivers: usable.map(({ name, probe }) => ({ name, version: probe.version })),
      obstacles: new Map([
        ...missing.map((type) => [type, 'it has no driver for them'] as const),
        ...probes.flatMap(({ type, probe }) => (probe.usable ? [] : [[type, probe.reason] as const])),
      ]),
      lxcFeatures: probes.find(({ name }) => name === 'lxc')?.probe.features ?? {},
      kernelFeatures: readKernelFeatures(),
    };
  }
}
