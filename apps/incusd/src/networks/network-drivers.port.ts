import { notImplemented } from '@incus/base/fault.js';
import type { NetworkDriver } from '@incus/drivers/network/driver.js';
import { getNetworkType } from '@incus/drivers/network/registry.js';
import { port } from '../core/port.js';

/** This member's network drivers by type. */
export type NetworkDrivers = ReadonlyMap<string, NetworkDriver>;
export const NetworkDriversOf = port('NetworkDrivers');

/** @throws Fault `invalid` for an unknown type, `not-implemented` for a type without a driver on this member */
export function networkDriver(drivers: NetworkDrivers, type: string): NetworkDriver {
  const driver = drivers.get(type);
  if (driver !== undefined) return driver;
  throw notImplemented(`network type ${getNetworkType(type).name}`);
}
