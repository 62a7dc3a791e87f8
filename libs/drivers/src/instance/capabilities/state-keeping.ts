import type { InstanceDriver, InstanceHandle } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Ability to keep what an instance has in memory, so that it goes on later where it was. */
export interface StateKeeping {
  /**
   * Writes the running instance's memory to a file, calls `record`, and then ends the instance. If either fails it runs on, and there
   * is no file.
   */
  saveState(spec: InstanceSpec, path: string, signal: AbortSignal, record: () => Promise<void>): Promise<void>;
  /**
   * Writes the running instance's memory to a file, for a snapshot. The instance stands still until `meanwhile` has kept its disks
   * as they are at that moment, and runs on, whatever happens. On failure there is no file.
   */
  copyState(spec: InstanceSpec, path: string, signal: AbortSignal, meanwhile: () => Promise<void>): Promise<void>;
  /** As `start`, with the memory from the file. Removes the file before the instance can change its disks. */
  startFromState(spec: InstanceSpec, path: string, signal: AbortSignal): Promise<InstanceHandle>;
}

export const canKeepState = (driver: InstanceDriver): driver is InstanceDriver & StateKeeping => 'saveState' in driver;
