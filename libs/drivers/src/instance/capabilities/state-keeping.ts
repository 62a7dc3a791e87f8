import type { InstanceDriver, InstanceHandle } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Ability to save the memory of an instance and resume from it: stateful stops and stateful snapshots. */
export interface StateKeeping {
  /**
   * Writes the memory of a running instance to a file, calls `record`, and then stops the instance. If either step fails, the instance
   * keeps running and the file is removed.
   */
  saveState(spec: InstanceSpec, path: string, signal: AbortSignal, record: () => Promise<void>): Promise<void>;
  /**
   * Writes the memory of a running instance to a file, for a snapshot. The instance is paused until `meanwhile` has taken the snapshot of
   * its disks, and always resumes. On failure the file is removed.
   */
  copyState(spec: InstanceSpec, path: string, signal: AbortSignal, meanwhile: () => Promise<void>): Promise<void>;
  /** For a driver whose state can be there and yet be void. Default: the file exists. */
  hasState?(path: string): Promise<boolean>;
  /** As `start`, with the memory from the file. Removes the file, or makes it void, before the instance can change its disks. */
  startFromState(spec: InstanceSpec, path: string, signal: AbortSignal): Promise<InstanceHandle>;
}

export const canKeepState = (driver: InstanceDriver): driver is InstanceDriver & StateKeeping => 'saveState' in driver;
