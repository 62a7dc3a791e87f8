import type { InstanceDriver } from '../driver.js';

/** Ability to validate `raw.lxc` without starting a container. */
export interface RawConfigChecking {
  /** @returns What is wrong, or undefined. */
  rawConfigError(text: string): Promise<string | undefined>;
}

export const canCheckRawConfig = (driver: InstanceDriver): driver is InstanceDriver & RawConfigChecking => 'rawConfigError' in driver;
