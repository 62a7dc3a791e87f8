import { type Fault, invalid } from '@incus/base/fault.js';
import type { InstanceDriver } from '../driver.js';
import type { IdRange } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';

/** For a driver whose `StateKeeping` saves single processes. That works only on some hosts, and for some guests. */
export interface ProcessSaving {
  /** Why this host cannot save and restore containers. The first call tries it with one. @param idmap For that container. */
  hostStateObstacle(idmap: readonly IdRange[]): Promise<string | undefined>;
  /** Why a running container cannot be saved now, as far as that is known without a dump. */
  stateObstacle(spec: ContainerSpec): Promise<string | undefined>;
}

export const savesProcesses = (driver: InstanceDriver): driver is InstanceDriver & ProcessSaving => 'stateObstacle' in driver;

export const cannotSave = (obstacle: string): Fault => invalid(`The memory of the container cannot be saved: ${obstacle}`);
