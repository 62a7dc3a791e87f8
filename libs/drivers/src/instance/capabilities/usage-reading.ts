import type { UsageReading } from '../../host/usage/usage-counters.js';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Ability to read the few counters of the usage history. Unlike `Measuring`, it is cheap enough to run all the time. */
export interface UsageReader {
  /**
   * Never waits for the guest.
   * @param mayAskGuest False while the instance is frozen or being changed.
   * @returns Undefined if the instance does not run.
   */
  readUsage(spec: InstanceSpec, mayAskGuest: boolean): Promise<UsageReading | undefined>;
}

export const readsUsage = (driver: InstanceDriver): driver is InstanceDriver & UsageReader => 'readUsage' in driver;
