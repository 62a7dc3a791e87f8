import type { InstanceDriver, InstanceRef } from '../driver.js';

/** Without both: the end of the log. */
export interface OutputRange {
  /** A position in all the output of the container. */
  readonly after?: number | undefined;
  /** Only that many lines at the end. */
  readonly tail?: number | undefined;
  readonly withTimes?: boolean;
}

export interface Output {
  readonly text: string;
  /** The position after `text`. */
  readonly end: number;
  /** For each line, in milliseconds since 1970. 0: unknown. */
  readonly times?: readonly number[] | undefined;
}

/** Ability to tell what the command of an application container wrote, and how it ended. */
export interface ApplicationRecords {
  readOutput(ref: InstanceRef, range: OutputRange): Promise<Output>;
  /** Call every few seconds: it keeps full files of the output before they are overwritten. */
  rotateOutput(onFailure: (key: string, error: unknown) => void): Promise<void>;
  /** Of a container that has ended and is not released yet. Undefined if it is unknown, as after a crash of the host. */
  exitStatus(ref: InstanceRef): Promise<number | undefined>;
}

export const hasApplicationRecords = (driver: InstanceDriver): driver is InstanceDriver & ApplicationRecords => 'readOutput' in driver;
