import type { Readable } from 'node:stream';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** Ability to copy all memory of a running instance, for debuggers. */
export interface MemoryDumping {
  /** @param format Such as `elf`. The instance is paused until the stream is read. @throws Fault `invalid` for an unknown format */
  dumpMemory(spec: InstanceSpec, format: string): Promise<Readable>;
}

export const canDumpMemory = (driver: InstanceDriver): driver is InstanceDriver & MemoryDumping => 'dumpMemory' in driver;
