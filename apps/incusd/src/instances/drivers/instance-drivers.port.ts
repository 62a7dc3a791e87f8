import type { InstanceDriver } from '@incus/drivers/instance/driver.js';
import { port } from '../../core/port.js';

/** The drivers of this member by instance type. */
export type InstanceDrivers = ReadonlyMap<string, InstanceDriver>;
export const InstanceDriversOf = port('InstanceDrivers');
