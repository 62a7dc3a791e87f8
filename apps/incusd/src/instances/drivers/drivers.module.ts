import { join } from 'node:path';
import { Module } from '@nestjs/common';
import { ChangeRecords } from '@incus/drivers/disk/changes/change-records.js';
import type { InstanceDriver } from '@incus/drivers/instance/driver.js';
import { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { LxcDriver } from '@incus/drivers/instance/lxc/lxc.driver.js';
import { selfSignedCertificate } from '@incus/client/self-signed.js';
import { StockAgents } from '@incus/drivers/instance/qemu/agent/stock-agents.js';
import { QemuDriver } from '@incus/drivers/instance/qemu/qemu.driver.js';
import { type Paths, Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { type InstanceDrivers, InstanceDriversOf } from './instance-drivers.port.js';
import { DriverFactsService } from './driver-facts.service.js';

const changeRecords = {
  provide: ChangeRecords,
  inject: [Settings.token, Log.token],
  useFactory: ({ paths }: Settings, log: Log): ChangeRecords =>
    new ChangeRecords(paths.diskChanges, (error) =>
      log.warn({ err: error }, 'could not record changed blocks; the next read is a full one'),
    ),
};

/** Chooses the drivers of this member. Everything above sees only their contracts. */
const instanceDrivers = {
  provide: InstanceDriversOf.token,
  inject: [Settings.token, ChangeRecords],
  useFactory: ({ fake, paths, agentPath }: Settings, changes: ChangeRecords): InstanceDrivers =>
    driversByType(
      fake
        ? [new FakeDriver({ runDir: paths.run }), new FakeDriver({ type: 'virtual-machine', runDir: paths.run })]
        : [
            new LxcDriver({
              runDir: paths.run,
              logDir: paths.logs,
              lxcPath: paths.containers,
              devicesDir: paths.devices,
              profileCacheDir: join(paths.cache, 'apparmor'),
              sidecarPath: paths.sidecar,
            }),
            machineDriver(paths, agentPath, changes),
          ],
    ),
};

function machineDriver({ run, logs, sidecar, machineApi }: Paths, agentPath: string, changes: ChangeRecords): QemuDriver {
  const paths = { runDir: run, logDir: logs, sidecarPath: sidecar };
  const agents = new StockAgents({ ...paths, guestApiFolder: machineApi, agentPath }, (name) =>
    selfSignedCertificate({ commonName: name, dnsNames: [name], usage: 'both', curve: 'prime256v1' }),
  );
  return new QemuDriver(paths, agents, changes);
}

const driversByType = (drivers: readonly InstanceDriver[]): InstanceDrivers => new Map(drivers.map((driver) => [driver.type, driver]));

@Module({ providers: [changeRecords, instanceDrivers, DriverFactsService], exports: [changeRecords, instanceDrivers, DriverFactsService] })
export class DriversModule {}
