import { Fault, invalid } from '@incus/base/fault.js';
import type { InstanceDriver, InstanceRef } from '../driver.js';
import type { IdRange } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';

export interface GuestMemory {
  /** The guest's processes, as the host numbers them. */
  readonly pids: readonly number[];
  /** Their memory that no file on a disk has. */
  readonly bytes: number;
}

/** For a driver whose `StateKeeping` saves single processes. That works only on some hosts, and for some guests. */
export interface ProcessSaving {
  /** Why this host cannot save and restore containers. The first call tries it with one. @param idmap For that container. */
  hostStateObstacle(idmap: readonly IdRange[]): Promise<string | undefined>;
  /** Why a running container cannot be saved now, as far as that is known without a dump. */
  stateObstacle(spec: ContainerSpec): Promise<string | undefined>;
  /** Of a running container. Undefined on a host that does not count its memory. */
  memoryOf(ref: InstanceRef): Promise<GuestMemory | undefined>;
}

export const savesProcesses = (driver: InstanceDriver): driver is InstanceDriver & ProcessSaving => 'stateObstacle' in driver;

export const cannotSave = (obstacle: string): Fault => invalid(`The memory of the container cannot be saved: ${obstacle}`);

export const noRoomToSave = (): Fault =>
  new Fault('invalid', cannotSave('its root disk has no room for it. Raise its size').message, { isFull: true });
export const isNoRoomToSave = (error: unknown): boolean => error instanceof Fault && error.detail['isFull'] === true;
