import type { InstanceDriver, InstanceRef } from '../driver.js';

export interface MemoryKills {
  /** Of processes that the kernel has killed since the start. */
  readonly count: number;
  /** The host ran out of memory, and no limit was reached. Only cgroup v2 tells the difference. */
  readonly isOfHost: boolean;
}

/** Ability to tell whether the kernel killed processes of a guest for lack of memory. */
export interface MemoryKillCounting {
  /** Of a guest that has ended and is not released yet. */
  memoryKills(ref: InstanceRef): MemoryKills;
}

export const countsMemoryKills = (driver: InstanceDriver): driver is InstanceDriver & MemoryKillCounting => 'memoryKills' in driver;
