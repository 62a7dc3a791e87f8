import type { InstanceDriver } from '../driver.js';

/** Ability to judge `raw.lxc` before an instance is ever started with it. */
export interface RawConfigChecking {
  /** @returns What is wrong, or undefined. */
  rawConfigError(text: string): Promise<string | undefined>;
}

export const canCheckRawConfig = (driver: InstanceDriver): driver is InstanceDriver & RawConfigChecking => 'rawConfigError' in driver;
